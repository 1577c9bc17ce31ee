// The export of uncertain keys. It is the table of onced uncertain -o csv, byte for byte:
// internal/triage explains the ref and the apostrophes.

import { plain } from './api.js';
import { h, now, plural, put } from './dom.js';
import { command, problem } from './parts.js';

const header = 'ref,verdict,response,namespace,key,sentKey,correlationId,operation,doubtReason,'
  + 'createdAt,uncertainSince,leaseRunsUntil,attempt,redrives,effectId,redrivableUntil,holder';

const months = 'jan(uary)?|feb(ruary)?|mar(ch)?|apr(il)?|may|june?|july?|aug(ust)?|sep(t|tember)?|oct(ober)?|nov(ember)?|dec(ember)?';
const notText = new RegExp(`^([^a-z0-9]|(true|false|[^a-z]*((e|t|${months})[^a-z]*)?([ap]m|z)?)$)`, 'i');

function cell(text) {
  if (!text) return '';
  const visible = text.replace(/[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu, '\ufffd');
  const marked = (notText.test(visible) ? '\'' : '') + visible.replace(/;([ "]*[-=+@'])/g, ';\'$1');
  return /[,;"]| $/.test(marked) ? `"${marked.replaceAll('"', '""')}"` : marked;
}

function crc32(ascii) {
  let sum = -1;
  for (const character of ascii) {
    sum ^= character.charCodeAt(0);
    for (let bit = 0; bit < 8; bit++) sum = (sum >>> 1) ^ (sum & 1 ? 0xedb88320 : 0);
  }
  return (~sum >>> 0).toString(16).padStart(8, '0');
}

function row(r, leased) {
  const ref = [leased ? 'leased' : 'ref', r.namespace, r.key, r.token, r.version].join('/');
  return [
    `${ref}/${crc32(ref)}`, '', '',
    ...[r.namespace, r.key, r.sentKey, r.correlationId, r.operation, r.doubtReason].map(cell),
    r.createdAt, r.uncertainSince, leased ? r.leaseExpiresAt : '',
    r.attempt, r.redrives ?? 0, cell(r.effectId), r.redrivable ? r.redriveUntil : '', cell(r.holder),
  ].join(',');
}

// exported reads the keys that the filter selects, or only those of them whose ids are in the set chosen, if
// that has any. It fails without a leader, and never uses one node's state.
async function exported(filter, chosen) {
  const before = now() - 2000; // now() may be so far from the cluster's time
  const leased = (r) => r.leaseRuns || Boolean(r.doubtedAt) && Date.parse(r.leaseExpiresAt) >= before;
  const byKey = new Map();
  let cursor;
  do {
    const page = await plain('uncertain', { ...filter, limit: 1000, cursor });
    for (const r of page.records) byKey.set(`${r.namespace}/${r.key}`, r);
    cursor = page.nextCursor;
  } while (cursor);
  const records = [...byKey].filter(([id]) => !chosen.size || chosen.has(id)).map(([, r]) => r);
  return {
    text: `${[header, ...records.map((r) => row(r, leased(r)))].join('\n')}\n`,
    rows: records.length,
    gone: chosen.size && chosen.size - records.length,
    leased: records.filter(leased).length,
    effects: records.filter((r) => r.effectId).length,
  };
}

function save(text) {
  const href = URL.createObjectURL(new Blob([text], { type: 'text/csv' }));
  h('a', { href, download: 'open.csv' }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}

const advice = ({ rows, gone, leased, effects }) => h('section.card', { role: 'status' },
  h('h2', `${plural(rows, 'key')} exported to open.csv`),
  gone > 0 && h('p', `${plural(gone, 'selected key is', 'selected keys are')} no longer uncertain, and not in the file.`),
  leased > 0 && h('p.box.warn', `The lease of ${plural(leased, 'key')} has not ended, so the work may still take effect, and not_applied is refused.`,
    ' Wait until the time in leaseRunsUntil and export again. Only then check what ran, or you could miss a late effect.'),
  effects > 0 && h('p', `${plural(effects, 'key has', 'keys have')} an effectId. Search the receiving system for that id: a search for the key can miss work that ran.`),
  h('p', 'Fill in the columns verdict and response, then preview the result with this command.',
    ' A leading apostrophe only stops a spreadsheet from converting a cell, and is not part of the value.'),
  command('onced resolve --from open.csv --reason \'HOW YOU KNOW\' --actor "$USER" --dry-run'));

// exportButton saves the keys as a file, and says in place what comes next. chosen returns the selected ids.
export const exportButton = (filter, chosen, place) => h('button.export', {
  type: 'button',
  async onclick({ target }) {
    target.disabled = true;
    try {
      const result = await exported(filter, chosen());
      save(result.text);
      put(place, advice(result));
    } catch (e) {
      put(place, problem(e));
    }
    place.scrollIntoView({ block: 'nearest' });
    target.disabled = false;
  },
}, 'Export as CSV');
