"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.digestMatcherWithoutAddedFields = digestMatcherWithoutAddedFields;
// Recognises the request of a record from before a deploy, which lacks fields that are null now. Only the
// fields that the user names may be missing: to any other, null may mean "remove it" and absence "leave it".
const canonical_js_1 = require("./canonical.js");
const platform_js_1 = require("./platform.js");
const request_js_1 = require("./request.js");
const tags_js_1 = require("./tags.js");
const MAX_DIGESTS = 1024; // digests: all subsets of 10 fields, or any 3 of 17
const MIN_DIGESTS = 16; // however large the request is
const MAX_HASHED_BYTES = 16 << 20; // that are hashed for one conflict
const TIME_SLICE = 4; // ms after which a search lets the event loop go on
/** Returns a function that reports whether the request has a digest without some of its added fields, or undefined if none of them is null. */
async function digestMatcherWithoutAddedFields(request, added) {
    if (!added.length)
        return undefined;
    const named = [...new Set(added)].map((name) => ({ name, byType: new Map() }));
    const content = await request_js_1.NormalizedPayload.fromPayload(request, undefined, (object, members) => {
        for (const { name, byType } of named) {
            if (members[name] !== null)
                continue;
            const type = (0, tags_js_1.isPlainObject)(object) ? Object.keys(members).sort().join() : Object.getPrototypeOf(object);
            if (!byType.has(type))
                byType.set(type, []);
            byType.get(type)?.push(members);
        }
    });
    const everywhere = named.filter(({ byType }) => byType.size).map(({ name, byType }) => ({ name, objects: [...byType.values()].flat() }));
    const inOneType = named.flatMap(({ name, byType }) => Array.from(byType.values(), (objects) => ({ name, objects })));
    if (!everywhere.length)
        return undefined;
    return (wanted) => anyOmissionMatchesDigest(content, candidateFieldSetsToOmit(everywhere, inOneType), wanted);
}
/** A type may have gained a field that another type has always had. */
function* candidateFieldSetsToOmit(everywhere, inOneType) {
    yield* subsetsLikeliestFirst(everywhere);
    if (inOneType.length > everywhere.length)
        yield* subsetsLikeliestFirst(inOneType);
}
async function anyOmissionMatchesDigest(content, candidates, wanted) {
    let tried = 0, bytes = 0, sliceEnds = -Infinity;
    for (const dropped of candidates) {
        if ((0, platform_js_1.now)() >= sliceEnds) {
            await yieldToEventLoop();
            sliceEnds = (0, platform_js_1.now)() + TIME_SLICE;
        }
        omitOrRestoreNullFields(dropped, undefined);
        content.sortSetsAndMaps();
        const text = (0, canonical_js_1.canonical)(content.json);
        omitOrRestoreNullFields(dropped, null);
        if (`sha256-${await (0, platform_js_1.sha256)(text)}` === wanted)
            return true;
        tried++;
        bytes += text.length;
        if (tried === MAX_DIGESTS || (tried >= MIN_DIGESTS && bytes >= MAX_HASHED_BYTES))
            break;
    }
    return false;
}
let lastTurn = Promise.resolve();
/** Waits for a turn of the event loop that no other search has, so that many conflicts hold it no longer than one. */
function yieldToEventLoop() {
    const turn = () => new Promise((resolve) => (0, platform_js_1.nextTurn)(resolve));
    if (!(0, platform_js_1.isServer)())
        return turn(); // the turn of another request may never come
    lastTurn = lastTurn.then(turn);
    return lastTurn;
}
function omitOrRestoreNullFields(fields, value) {
    for (const { name, objects } of fields) {
        for (const object of objects)
            object[name] = value;
    }
}
/** New fields are usually appended, so the last ones come first, and then all other sets by their size. */
function* subsetsLikeliestFirst(items) {
    for (let count = 1; count <= items.length; count++)
        yield items.slice(-count);
    for (let count = 1; count < items.length; count++) {
        const sets = combinations(items, items.length, count);
        sets.next(); // the last ones
        yield* sets;
    }
}
function* combinations(items, below, count) {
    if (count === 0) {
        yield [];
        return;
    }
    for (let i = below - 1; i >= count - 1; i--) {
        for (const rest of combinations(items, i, count - 1))
            yield [items[i], ...rest];
    }
}
