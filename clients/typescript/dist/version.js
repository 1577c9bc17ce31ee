/** The version of this package. */
export const version = "0.10.0"; // build.sh takes it from package.json
