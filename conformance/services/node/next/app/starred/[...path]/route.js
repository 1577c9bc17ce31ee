export { guarded as DELETE, guarded as GET, guarded as PATCH, guarded as POST, guarded as PUT } from "../../../handlers.mjs";
