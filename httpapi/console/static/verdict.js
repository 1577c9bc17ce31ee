// The form to resolve uncertain keys.

import { exact, may, me, post, space } from './api.js';
import { age, at, h, now, plural, put } from './dom.js';
import { command, problem, reread } from './parts.js';
import { again, writable } from './watch.js';
import { quoted } from './words.js';

const choices = [
  ['committed', 'It ran', 'You have seen its effect. Callers get the outcome that you enter.'],
  ['failed', 'It did not run, and must not', 'Callers are told that it failed. Nobody runs it, not even with another card: do not choose this for a decline.'],
  ['not_applied', 'It did not run and will not: free the key', 'The next caller runs it.'],
];

const inShort = { committed: 'it ran', failed: 'it must not run', not_applied: 'it may run again' };

// held: the holder reported a doubt, but may still be working, as its lease runs.
const held = (r) => Date.parse(r.leaseExpiresAt) > now();

export function field(name, label, help, input) {
  if (help) input.setAttribute('aria-describedby', `${name}-help`);
  return h('div.field', h('label', { for: name }, label), input, help && h('small', { id: `${name}-help` }, help));
}

export const input = (name, attributes) => h('input', { id: name, name, autocomplete: 'off', required: true, ...attributes });

// The other fields of each verdict.
const details = {
  committed(records) {
    const bare = h('p.box.warn.bare', h('b', 'A response cannot be added later.'), ' A retry never runs, but without one a gateway or middleware',
      ' responds 409 idempotency_duplicate, and a client library reports NotReplayable (in Go, ErrReplay). A webhook is acknowledged, and onced exec exits with 0.');
    const oninput = ({ target }) => { bare.hidden = Boolean(target.value.trim()); };
    return [field('response', 'Response to replay', `JSON${records.length > 1 ? ', the same for all' : ''}. Leave it empty if there is no response.`,
      h('textarea', { id: 'response', name: 'response', rows: 2, spellcheck: 'false', placeholder: '{"chargeId":"ch_81"}', oninput })), bare];
  },

  failed: () => field('errorCode', 'Error code', 'A machine-readable code.', input('errorCode', { value: 'never_arrived', maxlength: 128 })),

  not_applied(records) {
    const one = records.length === 1;
    const sure = one ? records[0].key : String(records.length);
    const runs = one ? `Its lease runs until ${at(records[0].leaseExpiresAt)}` : 'Some leases still run';
    return [
      h('div.box.bad', h('p', h('b', 'This is the only way in which an operator can cause a double run.')),
        h('p', 'The holder must be dead or cut off, and nothing that it sent may still be under way. “I do not see it yet” is not enough.',
          records.some(held) && ` ${runs}: it may be at work now.`)),
      field('sure', one ? 'Type the key to confirm' : `Type the number of keys to confirm: ${sure}`, '',
        input('sure', { 'data-is': sure, spellcheck: 'false', inputmode: one ? 'text' : 'numeric' })),
      one && h('div.field', h('label.choice', input('unbound', { type: 'checkbox', required: false }), h('b', 'Also allow another request'),
        h('small', 'Such as another card after a decline. Otherwise that is a conflict.'))),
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
      ? ['I have looked for the effect id ', h('span.mono', some[0].effectId), ' at the receiver, not for the key.']
      : `I have looked at the receiver for the effect id, not for the key, where there is one: ${plural(some.length, 'key')}.`)));
}

// judgement reads the form and returns what to send for a record. If the holder has
// returned since the record was read, nothing is resolved.
function judgement({ verdict, reason, actor, response, errorCode, unbound }) {
  const said = { verdict: verdict.value, reason: reason.value.trim(), actor: actor.value.trim() };
  if (said.verdict === 'committed' && response.value.trim()) said.response = exact(response.value);
  if (said.verdict === 'failed') said.errorCode = errorCode.value.trim();
  if (unbound?.checked) said.unbound = true;
  return (r) => ({
    key: r.key, token: r.token, expectedVersion: r.version, ...said,
    ...(said.verdict === 'not_applied' && held(r) && { sure: true }), ...(ofAll(r, said.verdict) && { allAttempts: true }),
  });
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
function complete(form) {
  const { sure, response } = form.elements;
  sure?.setCustomValidity(sure.value === sure.dataset.is ? '' : `Type exactly: ${sure.dataset.is}`);
  try {
    if (response?.value.trim()) JSON.parse(response.value);
    response?.setCustomValidity(!response.value || JSON.rawJSON ? '' : 'This browser is too old to send numbers unchanged. Use the command below');
  } catch {
    response.setCustomValidity('This is not JSON. Text goes in quotes: "like this"');
  }
  return form.reportValidity();
}

const changedMeanwhile = ['idempotency_stale_token', 'idempotency_already_settled', 'idempotency_in_flight'];

// verdictForm is for one or many records. It calls send with a function that makes the body
// for a record, and with a place to show progress.
export function verdictForm(records, send) {
  if (!may('operator')) {
    return h('section.card', h('h2', 'What happened?'),
      h('p', `Your API token is read-only here (${me.name}, ${me.role}). Resolving a key needs the role operator.`));
  }
  const one = records.length === 1 && records[0];
  const more = h('div');
  const shell = h('details', { hidden: true }, h('summary', 'Equivalent command'), command(''));
  const fault = h('div');
  const foot = h('div.foot');
  const does = one ? 'Record this verdict' : `Resolve ${plural(records.length, 'key')}`;
  const button = h('button.main', { type: 'submit' }, does);

  const typed = () => {
    for (const el of form.elements) el.setCustomValidity?.('');
    shell.hidden = !one || !form.elements.verdict.value;
    if (!shell.hidden) shell.querySelector('code').textContent = inShell(one, form.elements);
  };
  const choose = ({ target }) => {
    if (target.name === 'verdict') {
      button.className = target.value === 'not_applied' ? 'danger' : 'main';
      button.textContent = `${does}: ${inShort[target.value]}`; // arrow keys also change the choice
      put(more, details[target.value](records), everyAttempt(records, target.value));
    }
    typed();
  };
  const submit = async (e) => {
    e.preventDefault();
    if (!writable() || !complete(form)) return;
    sessionStorage.setItem('onced.actor', form.elements.actor.value.trim());
    button.disabled = true;
    put(fault);
    try {
      await send(judgement(form.elements), fault);
    } catch (x) {
      put(fault, problem(x),
        changedMeanwhile.includes(x.code) && h('p', 'The key has changed since you opened this page. Look at it again before you decide.'),
        (x.status === 0 || x.problem?.applied === 'unknown') && h('p', 'The verdict may have been recorded. Sending the same one again does no harm.'));
    }
    button.disabled = false;
  };

  const form = h('form.judge', { onsubmit: submit, onchange: choose, oninput: typed, novalidate: true },
    h('fieldset', h('legend.sr', 'What happened?'), choices.map(([value, says, means]) => h(`label.choice${value === 'not_applied' ? '.risk' : ''}`,
      h('input', { type: 'radio', name: 'verdict', value, required: true }), h('b', says), h('small', means)))),
    more,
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
    put(foot, writable() ? [button, h('span.dim', 'Written to the audit trail.')]
      : h('div.box.warn', { role: 'status' }, h('p', h('b', 'Nothing can be recorded now: '),
        'it takes a majority of the nodes. Until then the key is safe, and nobody runs it. What you have typed stays here.')));
  };
  card.changed();
  return card;
}

// settleOne is the form on a key's page.
export function settleOne(record) {
  const card = verdictForm([record], async (body) => {
    await post(`${space(record.namespace)}/resolve`, body(record));
    await again();
    reread(card);
  });
  return card;
}
