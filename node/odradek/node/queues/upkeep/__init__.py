"""Does what queues need while no client asks: expiry, the deletion of finished messages, and of unused queues."""
