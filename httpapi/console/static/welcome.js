// Asking for a token, once per tab.

import { proxy, use } from './api.js';
import { $, h, put } from './dom.js';
import { command, problem } from './parts.js';

const unknown = 'This cluster does not know this API token. It may be mistyped, rotated, revoked, or from another cluster.';

// welcome shows the form, and calls start if the cluster knows the token.
export function welcome(start) {
  if (proxy === 'token') { // it would replace any token that is entered here
    put($('main'), h('section.card.welcome', h('h1', 'Restart onced console'),
      h('p', 'The cluster no longer accepts the API token that onced console was started with. It may have been rotated or revoked.'),
      h('p', 'Stop the command with Ctrl-C, restart it with a valid token, and open the new address that it prints:'),
      command('onced console --token-file FILE')));
    return;
  }
  const fault = h('div');
  const token = h('input', {
    id: 'token', type: 'password', autocomplete: 'off', required: true, spellcheck: 'false', 'aria-describedby': 'token-help',
  });
  const button = h('button.main', { type: 'submit' }, 'Sign in');
  const submit = async (e) => {
    e.preventDefault();
    button.disabled = true;
    put(fault);
    try {
      await use(token.value.trim());
      await start();
    } catch (x) {
      put(fault, problem(x.status === 401 ? new Error(unknown) : x));
      token.select();
    }
    button.disabled = false;
  };
  put($('main'), h('form.card.welcome', { onsubmit: submit },
    h('h1', 'Sign in'), h('p', 'This cluster requires an API token.'),
    h('div.field', h('label', { for: 'token' }, 'API token'), token,
      h('small', { id: 'token-help' }, 'An admin creates one with ', h('code', 'onced token add'), '. The browser forgets it when you close this tab.')),
    fault, button));
  token.focus();
}
