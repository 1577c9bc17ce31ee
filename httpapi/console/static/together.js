// Resolving many keys with one verdict.

import { local, post, Refusal, space } from './api.js';
import { $, count, h, plural, put } from './dom.js';
import { problem } from './parts.js';
import { describeRetryAfterVerdict } from './retry.js';
import { verdictForm } from './verdict.js';
import { again } from './watch.js';
import { keyLink } from './words.js';

const perCall = 500;
const largest = 600_000; // bytes of a call; the limit is 1.5 MiB

// settle sends the verdict in calls of some hundred records, until stopped returns true. It sorts the records
// into those that are resolved, those whose earlier verdict has been used since, and those that were refused.
async function settle(records, body, place, stopped) {
  const result = { resolved: [], earlier: [], refused: [] };
  const bar = h('progress', { max: records.length, value: 0, 'aria-label': 'Resolved' });
  const says = h('span.dim', { role: 'status' });
  put(place, h('div.foot', bar, says));
  const room = Math.max(1, Math.min(perCall, Math.floor(largest / new Blob([JSON.stringify(body(records[0]))]).size)));
  try {
    for (const [namespace, list] of Map.groupBy(records, (r) => r.namespace)) {
      for (let i = 0; i < list.length && !stopped(); i += room) {
        const some = list.slice(i, i + room);
        const operations = some.map((r) => ({ op: 'resolve', ...body(r) }));
        const { results } = await post(`${space(namespace)}/batch`, { operations });
        results.forEach((answer, j) => {
          if (answer.status < 300) result.resolved.push(some[j]);
          else if (answer.body.verdictRecordedAt) result.earlier.push([some[j], { detail: `is now ${answer.body.record?.status ?? 'removed'}` }]);
          else result.refused.push([some[j], answer.body]);
        });
        // A 5xx is no refusal: it may have been recorded. After a 400 to all, the form can be corrected.
        const failed = results.find((answer) => answer.status >= 500) ?? (results.every((answer) => answer.status === 400) && results[0]);
        if (failed) throw new Refusal(failed.status, failed.body);
        bar.value += some.length;
        says.textContent = `${count(bar.value)} of ${count(records.length)}`;
      }
    }
  } catch (e) {
    const n = result.resolved.length + result.earlier.length;
    throw Object.assign(e, { progress: n > 0 && `${count(n)} of ${plural(records.length, 'key')} were resolved before this error.` });
  }
  return result;
}

const links = (list) => h('ul.plain', list.slice(0, 20).map(([r, why]) => h('li', keyLink(r.namespace, r.key), h('span.dim', ` ${why.detail ?? why.code}`))),
  list.length > 20 && h('li.dim', `and ${count(list.length - 20)} more`));

function report(records, { resolved, earlier, refused }, verdict, policies) {
  const done = resolved.length + earlier.length;
  const unsent = records.length - done - refused.length;
  return [
    h('h2', { id: 'together', tabindex: -1 }, unsent ? `Stopped: ${count(done)} of ${plural(records.length, 'key')} resolved` : `${plural(done, 'key')} resolved`),
    unsent > 0 && h('p.box.warn', `The verdict was not sent for ${plural(unsent, 'key')}. They are still selected in the list, so you can go on from there.`),
    earlier.length > 0 && [h('p.box', `Your earlier verdict was recorded for ${count(earlier.length)} of these keys, and they have been used since.`,
      ' Sending it again has not changed them:'), links(earlier)],
    resolved.length > 0 && h('div.box', h('p', h('b', `What a retry of ${earlier.length ? 'the other resolved keys' : 'a resolved key'} gets now`)),
      describeRetryAfterVerdict(verdict, resolved, policies)),
    refused.length > 0 && [h('p.box.warn', `${plural(refused.length, 'key was', 'keys were')} refused, and not changed by this try:`), links(refused)],
  ];
}

const readPolicies = async (records) => new Map(await Promise.all([...new Set(records.map((r) => r.namespace))]
  .map(async (name) => [name, (await local(space(name))).policy])));

// Several customers and namespaces may use the same key.
const sampleKey = (r) => h('li', h('span.mono', r.sentKey || r.key), h('span.dim', ` in ${r.namespace}`, r.correlationId && `, request ${r.correlationId}`));

// settleTogether opens the form. It calls done when something may have changed.
export function settleTogether(records, done) {
  let sending = false;
  let stopped = false;
  let unreported = false; // some calls have failed, and may have resolved keys
  const close = h('button.quiet', { type: 'button', onclick: () => dialog.close() }, 'Close');
  const place = h('div');

  const send = (policies) => async (body, progress) => {
    [sending, stopped, unreported, close.textContent] = [true, false, true, 'Stop'];
    let result;
    try {
      result = await settle(records, body, progress, () => stopped);
      await again();
    } finally {
      [sending, close.textContent] = [false, 'Close'];
    }
    unreported = false;
    done();
    if (!dialog.isConnected) return; // the user has signed out
    put(dialog, report(records, result, body(records[0]), policies), h('div.foot', close));
    $('together').focus();
  };
  // Closing the form while it sends stops it after the current call. It stays open to say how far it got.
  const onclose = () => {
    stopped = true;
    if (document.body.classList.contains('stranger')) return dialog.remove();
    if (sending) {
      close.textContent = 'Stopping';
      return dialog.showModal();
    }
    dialog.remove();
    return unreported && done();
  };

  const others = records.length - 5;
  const dialog = h('dialog.sheet', { 'aria-labelledby': 'together', onclose },
    h('div.title', h('h2', { id: 'together' }, `Resolve ${plural(records.length, 'key')} together`), close),
    h('p.dim', 'All these keys get the same verdict and reason. Check every key first:',
      ' with a wrong verdict, its work runs twice or never.'),
    h('ul.plain.sample', records.slice(0, 5).map(sampleKey), others > 0 && h('li.dim', `and ${count(others)} more`)),
    place);
  const load = () => readPolicies(records).then((policies) => {
    put(place, verdictForm(records, send(policies), policies));
  }, (e) => put(place, problem(e, load)));
  load();
  dialog.changed = () => place.firstChild?.changed?.();
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}
