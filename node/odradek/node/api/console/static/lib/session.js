// Gives components the answer of /console/session: who the user is, and what this node lets them do.
// It `isGone` while the node does not answer.

import { createContext, useContext } from "./preact.js";

export const Session = createContext();
export const useSession = () => useContext(Session);
