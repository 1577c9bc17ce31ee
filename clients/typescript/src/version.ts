/** The version of this package. */
export const version: string = "@VERSION@"; // build.sh takes it from package.json
