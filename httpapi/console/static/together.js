// Resolving many keys with one verdict.

import { post, Refusal, space } from './api.js';
import { $, count, h, plural, put } from './dom.js';
import { describeRetryAfterVerdict } from './retry.js';
import { verdictForm } from './verdict.js';
import { again } from './watch.js';
import { keyLink } from './words.js';

const perCall = 500;
const largest = 600_000; // bytes of a call; the limit is 1.5 MiB

// settle sends the verdict in calls of some hundred records, and returns those that were
// refused. Closing the form stops it.
async function settle(records, body, place) {
  const refused = [];
  const bar = h('progress', { max: records.length, value: 0, 'aria-label': 'Resolved' });
  const says = h('span.dim', { role: 'status' });
  put(place, h('div.foot', bar, says));
  const room = Math.max(1, Math.min(perCall, Math.floor(largest / new Blob([JSON.stringify(body(records[0]))]).size)));
  for (const [namespace, list] of Map.groupBy(records, (r) => r.namespace)) {
    for (let i = 0; i < list.length && place.isConnected; i += room) {
      const some = list.slice(i, i + room);
      const operations = some.map((r) => ({ op: 'resolve', ...body(r) }));
      const { results } = await post(`${space(namespace)}/batch`, { operations });
      const unknown = results.find((answer) => answer.status >= 500); // not a refusal: it may have been recorded
      if (unknown) throw new Refusal(unknown.status, unknown.body);
      results.forEach((answer, j) => answer.status >= 300 && refused.push([some[j], answer.body]));
      bar.value += some.length;
      says.textContent = `${count(bar.value)} of ${count(records.length)}`;
    }
  }
  return refused;
}

const report = (records, refused, verdict) => [
  h('h2', { id: 'together', tabindex: -1 }, `${plural(records.length - refused.length, 'key')} resolved`),
  refused.length < records.length && h('div.box', h('p', h('b', 'What a retry of a resolved key gets now')), describeRetryAfterVerdict({ ...verdict, unbound: records.every((r) => r.unbound) })),
  refused.length > 0 && h('div.box.warn', h('p', `${plural(refused.length, 'key was', 'keys were')} refused, and did not get this verdict:`)),
  h('ul.plain', refused.slice(0, 20).map(([r, why]) => h('li', keyLink(r.namespace, r.key), h('span.dim', ` ${why?.detail ?? why?.code ?? ''}`)))),
];

// settleTogether opens the form. It calls done when something may have changed.
export function settleTogether(records, done) {
  const close = h('button.quiet', { type: 'button', onclick: () => dialog.close() }, 'Close');
  const form = verdictForm(records, async (body, place) => {
    const verdict = body(records[0]);
    const refused = await settle(records, body, place);
    await again();
    done();
    if (!dialog.isConnected) return; // closed meanwhile: the page shows the rest
    put(dialog, report(records, refused, verdict), h('div.foot', close));
    $('together').focus();
  });
  const others = records.length - 5;
  const dialog = h('dialog.sheet', { 'aria-labelledby': 'together', onclose: () => dialog.remove() },
    h('div.title', h('h2', { id: 'together' }, `Resolve ${plural(records.length, 'key')} together`), close),
    h('p.dim', 'All these keys get the same verdict and reason. Check every key first:',
      ' with a wrong verdict, its work runs twice or never.'),
    h('p.sample', records.slice(0, 5).map((r, i) => [i > 0 && ', ', h('span.mono', r.sentKey || r.key)]), others > 0 && ` and ${count(others)} more`),
    form);
  dialog.changed = form.changed;
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
