// The search for a key or a text in all namespaces.

import { read } from './api.js';
import { h, plural } from './dom.js';
import { entry } from './parts.js';
import { results, search } from './search.js';
import { to } from './words.js';

// named finds the records of a key, as it was sent or as it is stored.
async function named(text, caller) {
  const ask = (query) => read('find', query).then((page) => page.records, (e) => {
    if (e.status === 400 && !caller) return []; // no key, but maybe a part of one
    throw e;
  });
  const found = await Promise.all([
    // A settled record no longer has its sent key.
    ask({ sent: text, caller }).then((records) => records.map((r) => (r.key === text ? r : { sentKey: text, ...r }))),
    caller ? [] : ask({ key: text }), caller ? [] : uncertainAs(text),
  ]);
  return [...new Map(found.flat().map((r) => [`${r.namespace}/${r.key}`, r])).values()];
}

// uncertainAs finds the uncertain keys with this key as sent, request id or effect id.
async function uncertainAs(search) {
  const found = [];
  let cursor;
  do {
    const page = await read('uncertain', { search, limit: 1000, cursor });
    found.push(...page.records);
    cursor = page.nextCursor;
  } while (cursor);
  return found;
}

// form takes both texts as they are typed: a space can be part of a key.
const form = (text, caller) => h('form.tools', {
  onsubmit(e) {
    e.preventDefault();
    location.hash = to('find', [e.target.elements.sent.value], { caller: e.target.elements.caller.value });
  },
}, entry('Key or text', 'sent', text), entry('Sent by', 'caller', caller), h('button', { type: 'submit' }, 'Find'));

const help = () => h('p.dim', 'Give a key, or any part of a key, an operation or a request id, such as an order number.',
  ' If the namespace keeps each customer’s keys apart (a caller rule), give the whole key, and the customer’s id in “Sent by”.',
  ' A part of such a key finds it only until it is settled, and only for an operator.',
  ' No match does not prove that nothing ran: records are removed after their ttl and retention.');

// find lists the records that have this name, and then those that contain it. It opens a named record only
// if it is certain that no other one matches, and never with ?all.
export default async function find([text = ''], query) {
  const caller = query.get('caller') ?? '';
  const page = (...card) => h('div.stack', form(text, caller), h('section.card', card));
  if (!text) return { title: 'Find a key', body: page(help()) };
  const asks = location.hash;
  const records = await named(text, caller);
  const scan = !caller && await search(text, records);
  if (records.length === 1 && (caller || scan.found === 1) && !query.has('all')) {
    if (location.hash === asks) location.replace(to('key', [records[0].namespace, records[0].key]));
    return null;
  }
  const asked = [h('span.mono', text), caller && [' from ', h('span.mono', caller)]];
  if (caller && !records.length) {
    return { title: 'No such key', body: page(h('p', 'The namespaces that you may see have no key ', asked, '.'), help()) };
  }
  if (caller) return { title: plural(records.length, 'key'), note: ['Records of the key ', asked], body: page(results(records)) };
  const { body, stop, found } = scan;
  const title = found === null ? 'Search' : (found && plural(found, 'key')) || 'No such key';
  return { title, note: ['Records with ', asked], body: page(body, help()), left: stop };
}
