const MAX_REMEMBERED_CALLS = 4096; // calls that are remembered
/** Remembers the classes in the latest requests. */
export class RequestClassMismatchWarner {
    constructor() {
        this.classes = new Map();
    }
    /** Warns if the same call had other classes before. `call` has its key, operation and digest. */
    warnIfClassesDiffer(call, classes, warn) {
        if (!classes.size)
            return;
        const names = [...classes].sort().join(", ");
        const before = this.classes.get(call);
        if (before === undefined) {
            if (this.classes.size >= MAX_REMEMBERED_CALLS)
                this.classes.clear();
            this.classes.set(call, names);
        }
        else if (before !== names) {
            warn(`a request with ${names} counts as the same as one with ${before}, because it has the same key and fields, and classes are not compared. `
                + "To end this warning, give each kind of new work its own key prefix, as in refund:7001", "classes");
        }
    }
}
