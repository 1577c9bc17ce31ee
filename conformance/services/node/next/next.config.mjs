import path from "node:path";

export default {
  turbopack: { root: path.resolve(import.meta.dirname, "../..") },
  experimental: { authInterrupts: true },
  skipTrailingSlashRedirect: true,
  // basePath is fixed when the service is built, and one build serves with and without PREFIX.
  rewrites: () => [{ source: "/api/:path*", destination: "/:path*" }],
  headers: () => [
    { source: "/:path*", headers: [{ key: "X-Frame-Options", value: "DENY" }] },
    {
      source: "/:path*",
      has: [{ type: "header", key: "Origin", value: "(?<origin>.+)" }],
      headers: [{ key: "Access-Control-Allow-Origin", value: ":origin" }],
    },
  ],
};
