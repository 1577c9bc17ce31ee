// The search for a key in all namespaces.

import { local, read, record } from './api.js';
import { age, h, plural, table } from './dom.js';
import { entry } from './parts.js';
import { namespaces } from './watch.js';
import { keyLink, tag, to } from './words.js';

const atOnce = 20; // namespaces, and keys of each

// beginning finds keys with a prefix, and whether there are more.
async function beginning(prefix) {
  const found = [];
  const left = namespaces();
  let rest = false;
  const search = async ([name]) => {
    let cursor;
    do {
      const page = await local(record(name), { prefix, limit: atOnce, cursor }).catch((e) => {
        if (e.status === 400) return { records: [] }; // no stored key has such characters
        throw e;
      });
      found.push(...page.records);
      cursor = page.nextCursor;
    } while (cursor && !found.length); // a short page need not be the last
    rest ||= Boolean(cursor);
  };
  while (left.length && !found.length) await Promise.all(left.splice(0, atOnce).map(search));
  return [found, rest || left.length > 0];
}

// named finds the records of a key, as it was sent or as it is stored.
async function named(text, caller) {
  const ask = (query) => read('find', query).then((page) => page.records, (e) => {
    if (e.status === 400 && !caller) return []; // no key, but maybe a prefix
    throw e;
  });
  const found = await Promise.all([ask({ sent: text, caller }), caller ? [] : ask({ key: text }), caller ? [] : uncertainAs(text)]);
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
}, entry('Key as sent', 'sent', text), entry('Sent by', 'caller', caller), h('button', { type: 'submit' }, 'Find'));

const help = () => h('p.dim', 'If the namespace has a caller rule, fill in “Sent by”: the id that its caller rule gives, such as a',
  ' user’s number. An uncertain key is also found without it, and by its request id. Keys are case-sensitive. A key is deleted after its ttl and retention.');

// find looks for this key in all namespaces, then for keys with this prefix.
export default async function find([text = ''], query) {
  const caller = query.get('caller') ?? '';
  const page = (...card) => h('div.stack', form(text, caller), h('section.card', card));
  if (!text) return { title: 'Find a key', body: page(help()) };
  const records = await named(text, caller);
  if (records.length === 1) {
    location.replace(to('key', [records[0].namespace, records[0].key]));
    return null;
  }
  const [found, rest] = records.length || caller ? [records] : await beginning(text);
  const asked = [h('span.mono', text), caller && [' from ', h('span.mono', caller)]];
  if (!found.length) {
    return { title: 'No such key', body: page(h('p', 'No key in the namespaces that you may see is ', asked, caller ? '.' : ', or starts with it.'), help()) };
  }
  return {
    title: `${rest ? 'Some of the keys: ' : ''}${plural(found.length, 'key')}`,
    note: [records.length ? 'In more than one namespace or mode, or from several callers: ' : 'These begin with ', asked],
    body: page(table('Keys found', ['Key', 'Namespace', 'Status', ['Request id', 'wide'], ['Reserved', 'wide']], found.map((r) => h('tr',
      h('td', keyLink(r.namespace, r.key)), h('td', r.namespace), h('td', tag(r.status)),
      h('td.wide.mono', r.correlationId || '–'), h('td.wide', age(r.createdAt)))))),
  };
}
