// The service with the web guard, in Next's route handlers.
import { forbidden, notFound } from "next/navigation";
import { after } from "next/server";
import { webHandlers } from "../handler.mjs";

export const { bare, guarded } = webHandlers({ throwAnswer: (status) => (status === 404 ? notFound() : forbidden()), after });
