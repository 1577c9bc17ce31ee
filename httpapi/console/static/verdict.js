// The form to resolve uncertain keys.

import { exact, may, me, news, post, space } from './api.js';
import { age, at, h, now, plural, put } from './dom.js';
import { command, problem, reread } from './parts.js';
import { whyNotReplayable } from './replayable.js';
import { describeRetryAfterVerdict } from './retry.js';
import { again, writable } from './watch.js';
import { quoted } from './words.js';

const choices = [
  ['committed', 'It ran', 'You have seen the effect of the work. Retries do not run it again.'],
  ['failed', 'It did not run, and must not', 'The key is recorded as failed, which cannot be undone. Do not choose this for a declined card: no other card could pay with this key.'],
  ['not_applied', 'It did not run and will not: free the key', 'The next retry runs the work.'],
];

const inShort = { committed: 'it ran', failed: 'it must not run', not_applied: 'it may run again' };

// held: the holder reported a doubt, but may still be working, as its lease runs.
const held = (r) => Date.parse(r.leaseExpiresAt) > now();

export function field(name, label, help, input) {
  if (help) input.setAttribute('aria-describedby', `${name}-help`);
  return h('div.field', h('label', { for: name }, label), input, help && h('small', { id: `${name}-help` }, help));
}

export const input = (name, attributes) => h('input', { id: name, name, autocomplete: 'off', required: true, ...attributes });

// warnBeforeFreeing says what must be true before a key is freed. What to check depends on how the key became uncertain.
function warnBeforeFreeing(records) {
  const one = records.length === 1;
  const about = (is, ...says) => {
    const n = records.filter(is).length;
    return n > 0 && h('p', !one && h('b', `${plural(n, 'key')}: `), says);
  };
  return h('div.box.bad',
    h('p', h('b', 'If this verdict is wrong, the work runs twice.'), ' Choose it only if the request has had no effect, and can no longer take effect anywhere:',
      ' nothing is still working on it, and it is not waiting in a queue or a proxy. “I do not see it yet” is not enough.'),
    about((r) => r.doubtedAt, 'The holder (the process that reserved the key) reported that it does not know the result.',
      ' The holder may be healthy, and stopping it does not stop a request that it has sent. Check the service that it called.'),
    about((r) => !r.doubtedAt, 'The lease ended without a report from the holder (the process that reserved the key).',
      ' The holder may only be slow or disconnected, and still do the work. Check the holder, and the service that it calls.'),
    about(held, `The lease ${one ? `lasts until ${at(records[0].leaseExpiresAt)}` : 'has not ended'}, so the request may still be running.`));
}

// The other fields of each verdict.
const details = {
  committed: (records) => field('response', 'Response to replay',
    [`JSON${records.length > 1 ? ', the same for all keys' : ''}. `, h('b', 'You cannot add or change it later.'),
      ' A response is refused if it is too large, or has a secret that the namespace would redact.'],
    h('textarea', { id: 'response', name: 'response', rows: 2, spellcheck: 'false', placeholder: '{"chargeId":"ch_81"}' })),

  failed: () => field('errorCode', 'Error code', 'A short code that programs can check.', input('errorCode', { value: 'never_arrived', maxlength: 128 })),

  not_applied(records) {
    const one = records.length === 1;
    const sure = one ? records[0].sentKey || records[0].key : String(records.length);
    return [
      warnBeforeFreeing(records),
      field('sure', [`Type the ${one ? 'key' : 'number of keys'} to confirm: `, h('span.mono', sure)], '',
        input('sure', { 'data-is': sure, 'data-or': one ? records[0].key : sure, spellcheck: 'false', inputmode: one ? 'text' : 'numeric' })),
      one && (records[0].unbound ? h('p', 'Any request may then use the key.')
        : h('div.field', h('label.choice', input('unbound', { type: 'checkbox', required: false }), h('b', 'Also allow another request'),
          h('small', 'For example another card after a decline. Without this, another request is refused as a conflict.')))),
    ];
  },
};

// A "no" about a claim with an effect id must hold for every attempt that carried the id.
const ofAll = (r, verdict) => Boolean(r.effectId) && (verdict === 'not_applied' || (verdict === 'failed' && r.redrives > 0));

function everyAttempt(records, verdict) {
  const some = records.filter((r) => ofAll(r, verdict));
  return some.length > 0 && h('div.field', h('label.choice', input('allAttempts', { type: 'checkbox' }),
    h('b', 'This holds for every attempt'),
    h('small', records.length === 1
      ? ['I have searched the receiving system for the effect id ', h('span.mono', some[0].effectId), ', which every attempt sent.']
      : `I have searched the receiving system for the effect id of each key that has one (${plural(some.length, 'key')}).`,
    ' A search for the key can miss work that ran.')));
}

// judgement reads the form and returns what to send for a record. If the holder has
// returned since the record was read, nothing is resolved.
function judgement({ verdict, reason, actor, response, errorCode, unbound }) {
  const said = { verdict: verdict.value, reason: reason.value.trim(), actor: actor.value.trim() };
  if (said.verdict === 'committed' && response.value.trim()) Object.assign(said, { response: exact(response.value), replayable: true });
  if (said.verdict === 'failed') said.errorCode = errorCode.value.trim();
  if (unbound?.checked) said.unbound = true;
  return (r) => ({
    key: r.key, token: r.token, expectedVersion: r.version, ...said,
    ...(said.verdict === 'not_applied' && held(r) && { sure: true }), ...(ofAll(r, said.verdict) && { allAttempts: true }),
  });
}

// previewRetry says what retries will get after the verdict in the form. It warns if that has no response,
// and promises nothing for a response that is refused.
function previewRetry({ verdict, response }, records, policies) {
  if (!verdict.value || verdict.value === 'not_applied') return '';
  const text = response?.value.trim() ?? '';
  const refusal = whyNotReplayable(text, records, policies);
  if (refusal) return h('div.box.bad.refused', h('p', h('b', 'This response cannot be recorded. '), refusal));
  const bare = response && !text && [...policies.values()].some((p) => p.onDuplicate !== 'reject');
  return h(bare ? 'div.box.warn.bare' : 'div.box', h('p', h('b', 'What a retry will get', bare && ' if you enter no response')),
    describeRetryAfterVerdict({ verdict: verdict.value, response: text ? exact(text) : undefined }, records, policies));
}

function inShell(r, { verdict, reason, actor, response, errorCode, allAttempts, unbound }) {
  const words = ['onced', 'resolve', r.key, '-n', r.namespace, '--token', r.token, '--expected-version', r.version, '--verdict', verdict.value];
  if (response?.value.trim()) words.push('--response', response.value.trim());
  if (errorCode) words.push('--error-code', errorCode.value || 'CODE');
  if (verdict.value === 'not_applied' && held(r)) words.push('--sure');
  if (allAttempts?.checked) words.push('--all-attempts');
  if (unbound?.checked) words.push('--unbound');
  return [...words, '--reason', reason.value || 'REASON', '--actor', actor.value || 'NAME'].map(quoted).join(' ');
}

// complete reports whether everything is filled in, and marks the field that is not.
function complete(form, records, policies) {
  const { sure, response } = form.elements;
  sure?.setCustomValidity([sure.dataset.is, sure.dataset.or].includes(sure.value) ? '' : `Type exactly: ${sure.dataset.is}`);
  response?.setCustomValidity(whyNotReplayable(response.value, records, policies));
  return form.reportValidity();
}

const changedMeanwhile = ['stale_token', 'stale_version', 'already_settled', 'in_flight', 'not_found'].map((code) => `idempotency_${code}`);
export const isUnanswered = (x) => x.status === 0 || x.status >= 500 && x.problem.applied !== 'no';

// explainFailure says what has become of a verdict whose call has failed. unanswered: an earlier call got no response.
export function explainFailure(x, unanswered, part) {
  const reload = h('button', { type: 'button', onclick: () => reread(part) }, 'Show the key as it is now');
  if (x.problem?.verdictRecordedAt) {
    const status = x.problem.record?.status;
    return h('div.box', { role: 'status' }, h('p', h('b', 'Your earlier verdict was recorded'), `, on ${at(x.problem.verdictRecordedAt)}. `,
      status ? `The key has been used since, and is now ${status}.` : 'The record has been removed since.', ' Sending the verdict again has changed nothing.'), reload);
  }
  return [problem(x), isUnanswered(x) && h('p', 'The verdict may have been recorded. Sending the same one again does no harm.'),
    changedMeanwhile.includes(x.code) && h('div.box', h('p', unanswered
      ? 'This try has changed nothing, but your earlier one may have been recorded. The key’s history shows that.'
      : 'Nothing was recorded. Check the key again: the work may have run since you checked.'), reload)];
}

// drafts keeps what was typed for some records while another verdict or page is shown. A confirmation is not kept.
const drafts = new Map();
const drafted = ['verdict', 'response', 'errorCode', 'reason', 'actor'];
news.addEventListener('stranger', () => drafts.clear());

// verdictForm is for one or many records. It calls send with a function that makes the body
// for a record, and with a place to show progress. policies is a Map by namespace.
export function verdictForm(records, send, policies) {
  if (!may('operator')) {
    return h('section.card', h('h2', 'What happened?'),
      h('p', `Resolving a key needs the role operator. You are signed in as ${me.name}, with the role ${me.role}.`));
  }
  const one = records.length === 1 && records[0];
  const more = h('div');
  const after = h('div');
  const shell = h('details', { hidden: true }, h('summary', 'Equivalent command'), command(''));
  const fault = h('div');
  const foot = h('div.foot');
  const does = one ? 'Record this verdict' : `Resolve ${plural(records.length, 'key')}`;
  const button = h('button.main', { type: 'submit' }, does);

  const id = records.map((r) => `${r.namespace}/${r.key}/${r.token}/${r.version}`).join();
  const draft = drafts.get(id) ?? {};
  let unanswered = false; // an earlier try may have been recorded

  const restore = () => {
    for (const name of drafted) if (name in draft && form.elements[name]) form.elements[name].value = draft[name];
  };
  const typed = ({ target } = {}) => {
    if (drafted.includes(target?.name)) drafts.set(id, Object.assign(draft, { [target.name]: target.value }));
    for (const el of form.elements) el.setCustomValidity?.('');
    put(after, previewRetry(form.elements, records, policies));
    shell.hidden = !one || !form.elements.verdict.value;
    if (!shell.hidden) shell.querySelector('code').textContent = inShell(one, form.elements);
  };
  const choose = ({ target }) => {
    if (target.name === 'verdict') {
      button.className = target.value === 'not_applied' ? 'danger' : 'main';
      button.textContent = `${does}: ${inShort[target.value]}`; // arrow keys also change the choice
      put(more, details[target.value](records), everyAttempt(records, target.value));
      draft.verdict = target.value;
      restore();
    }
    typed({ target });
  };
  const submit = async (e) => {
    e.preventDefault();
    if (!writable() || !complete(form, records, policies)) return;
    sessionStorage.setItem('onced.actor', form.elements.actor.value.trim());
    button.disabled = true;
    put(fault);
    try {
      await send(judgement(form.elements), fault);
    } catch (x) {
      put(fault, x.progress && h('p.box', x.progress), explainFailure(x, unanswered, card));
      unanswered ||= isUnanswered(x);
    }
    button.disabled = false;
  };

  const form = h('form.judge', { onsubmit: submit, onchange: choose, oninput: typed, novalidate: true },
    h('fieldset', h('legend.sr', 'What happened?'), choices.map(([value, says, means]) => h(`label.choice${value === 'not_applied' ? '.risk' : ''}`,
      h('input', { type: 'radio', name: 'verdict', value, required: true }), h('b', says), h('small', means)))),
    more, after,
    field('reason', 'How do you know?', 'For the audit trail: where you looked, and what you saw.',
      input('reason', { maxlength: 1024, placeholder: 'in the bank’s statement of 3 March' })),
    field('actor', 'Your name', '', input('actor', { maxlength: 128, value: sessionStorage.getItem('onced.actor') ?? '', autocomplete: 'name' })),
    shell, fault, foot);

  const card = h('section.card',
    h('h2', 'What happened?', one && h('small', 'uncertain for ', age(one.uncertainSince, 'since'))), form);
  // The buttons follow the cluster's state while the form is open.
  card.changed = () => {
    const can = String(writable());
    if (foot.dataset.can === can) return;
    foot.dataset.can = can;
    put(foot, writable() ? [button, h('span.dim', 'The verdict goes into the audit trail.')]
      : h('div.box.warn', { role: 'status' }, h('p', h('b', 'Nothing can be recorded now: '),
        'this page cannot reach a leader. What you have typed stays here, so you can send it when a leader responds.')));
  };
  card.changed();
  restore();
  if (draft.verdict) choose({ target: form.querySelector('[name=verdict]:checked') });
  return card;
}

// settleOne is the form on a key's page.
export function settleOne(record, policy) {
  const card = verdictForm([record], async (body) => {
    await post(`${space(record.namespace)}/resolve`, body(record));
    await again();
    reread(card);
  }, new Map([[record.namespace, policy]]));
  return card;
}
