"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.version = void 0;
/** The version of this package. */
exports.version = "0.10.0"; // build.sh takes it from package.json
