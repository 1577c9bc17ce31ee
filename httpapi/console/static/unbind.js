// The form to unbind a key that a verdict has freed.

import { may, post, space } from './api.js';
import { h, put } from './dom.js';
import { reread } from './parts.js';
import { explainFailure, field, input, isUnanswered } from './verdict.js';

export function unbindForm(r) {
  if (r.status !== 'released' || r.unbound || !r.resolution || !r.token || !may('operator')) return '';
  const fault = h('div');
  const button = h('button.main', { type: 'submit' }, 'Unbind the key');
  let unanswered = false;
  const submit = async (e) => {
    e.preventDefault();
    const { reason, actor } = e.target.elements;
    button.disabled = true;
    put(fault);
    try {
      await post(`${space(r.namespace)}/resolve`, {
        key: r.key, token: r.token, expectedVersion: r.version, verdict: 'not_applied', unbound: true,
        reason: reason.value.trim(), actor: actor.value.trim(),
      });
      reread(fault);
    } catch (x) {
      put(fault, explainFailure(x, unanswered, fault));
      unanswered ||= isUnanswered(x);
    }
    button.disabled = false;
  };
  return h('section.card', h('h2', 'Allow another request'),
    h('form.judge', { onsubmit: submit },
      h('div.field', h('p', 'The key is free, but a different request with it is refused as a conflict. Unbind the key to allow one, such as another card after a decline.')),
      field('reason', 'Why?', 'For the audit trail.', input('reason', { maxlength: 1024, placeholder: 'the card was declined' })),
      field('actor', 'Your name', '', input('actor', { maxlength: 128, value: sessionStorage.getItem('onced.actor') ?? '', autocomplete: 'name' })),
      fault, h('div.foot', button)));
}
