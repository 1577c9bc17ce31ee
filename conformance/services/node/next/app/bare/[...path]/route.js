export { bare as DELETE, bare as GET, bare as PATCH, bare as POST, bare as PUT } from "../../../handlers.mjs";
