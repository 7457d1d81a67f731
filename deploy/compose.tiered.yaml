# Gives the three nodes of compose.yaml or compose.secure.yaml a bucket for tiered storage. The variables come from
# deploy/.env or the shell. Without this file, the nodes get none of them.
#
#   docker compose -f deploy/compose.yaml -f deploy/compose.tiered.yaml up -d --build

x-store: &store
  KAFKA_ODRADEK_REMOTE_STORAGE_URL: ${TIERED_STORAGE_URL:?set it to s3://BUCKET/PREFIX in deploy/.env}
  AWS_ACCESS_KEY_ID:
  AWS_SECRET_ACCESS_KEY:
  AWS_SESSION_TOKEN:
  AWS_REGION:
  AWS_ENDPOINT_URL:

services:
  odradek-1:
    environment: *store

  odradek-2:
    environment: *store

  odradek-3:
    environment: *store
