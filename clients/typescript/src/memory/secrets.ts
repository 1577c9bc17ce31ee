// Recognises the results that a real cluster redacts (docs/reference/semantics.md, "Redaction").

const SECRET_FIELD_NAMES = ["password", "passwd", "secret", "clientsecret", "apikey", "accesstoken", "refreshtoken", "privatekey", "authorization", "cookie", "mnemonic", "seed"];
const SECRET_PATTERNS = /-----BEGIN [A-Z\d ]*PRIVATE KEY|(?<![A-Za-z\d])(eyJ[\w-]*\.[\w-]+\.|gh[a-z]_[A-Za-z\d]{16}|sk_(live|test)_[A-Za-z\d]|(AKIA[A-Z\d]{16}|S[A-Z2-7]{55})(?![A-Za-z\d]))/;

/** Reports whether a JSON value has a field with the name of a secret, or a text in the shape of one. */
export function hasSecret(value: unknown): boolean {
  if (typeof value === "string") return SECRET_PATTERNS.test(value);
  if (typeof value !== "object" || value === null) return false;
  return Object.entries(value)
    .filter(([, item]) => item !== null && item !== "")
    .some(([name, item]) => SECRET_FIELD_NAMES.includes(name.replace(/[_-]/g, "").toLowerCase()) || hasSecret(item));
}
