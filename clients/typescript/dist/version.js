/** The version of this package. */
export const version = "0.2.0"; // build.sh takes it from package.json
