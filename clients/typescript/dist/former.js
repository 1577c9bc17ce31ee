// Recognises the request of a record from before a deploy, whose classes have since gained fields that
// are null. A plain object may be a map, so its members always count. Undefined ones never do.
import { canonical, digest } from "./canonical.js";
import { contentOf } from "./request.js";
const MOST = 1024; // digests: all subsets of 10 fields, or any 3 of 17
const LEAST = 16; // however large the request is
const MOST_BYTES = 16 << 20; // that are hashed for one conflict
/** Returns a function that reports whether the request has a digest without some of its null fields, or undefined if it has none. */
export async function formerForms(request) {
    const fields = [];
    const content = await contentOf(request, () => undefined, (instance, members) => {
        const owner = Object.getPrototypeOf(instance);
        for (const name of Object.keys(members)) {
            if (members[name] !== null)
                continue;
            const known = fields.find((field) => field.owner === owner && field.name === name);
            if (known)
                known.objects.push(members);
            else
                fields.push({ owner, name, objects: [members] });
        }
    });
    if (!fields.length)
        return undefined;
    return async (wanted) => {
        let left = Math.min(MOST, Math.max(LEAST, MOST_BYTES / canonical(content).length));
        for (const dropped of subsets(fields)) {
            assign(dropped, undefined);
            const found = (await digest(content)) === wanted;
            assign(dropped, null);
            left--;
            if (found || left < 1)
                return found;
        }
        return false;
    };
}
function assign(fields, value) {
    for (const { name, objects } of fields) {
        for (const object of objects)
            object[name] = value;
    }
}
/** New fields are usually appended, so the last ones come first, and then all other sets by their size. */
function* subsets(items) {
    for (let count = 1; count <= items.length; count++)
        yield items.slice(-count);
    for (let count = 1; count < items.length; count++) {
        const sets = choices(items, items.length, count);
        sets.next(); // the last ones
        yield* sets;
    }
}
function* choices(items, below, count) {
    if (count === 0) {
        yield [];
        return;
    }
    for (let i = below - 1; i >= count - 1; i--) {
        for (const rest of choices(items, i, count - 1))
            yield [items[i], ...rest];
    }
}
