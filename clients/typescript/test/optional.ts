// Every option accepts undefined, also with exactOptionalPropertyTypes. This file is compiled, not run.
import { Call, Client, Failed, Finding, NotStarted, Options, Probe, Resolution, TxCall, Wrapping, effectIdWith, onced } from "onced";
import { Cluster } from "onced/oncedtest";
import { attemptOf, idempotent } from "onced/web";

type Unset<T> = { [Name in keyof T]-?: object extends Pick<T, Name> ? undefined : T[Name] };
declare function unset<T>(): Unset<T>;
type Rules = Parameters<typeof idempotent>[1];

export const options: [Options, Call, TxCall, Wrapping<[]>, Probe, Finding, Resolution, Rules] = [
  unset<Options>(), unset<Call>(), unset<TxCall>(), unset<Wrapping<[]>>(), unset<Probe>(), unset<Finding>(), unset<Resolution>(), unset<Rules>(),
];
export const client: Client = onced(process.env.NODES, { namespace: process.env.NAMESPACE, token: process.env.TOKEN });
export const inMemory: Client = new Cluster().client(unset<Options>());
export const errors = [new NotStarted("", { unbound: undefined }), new Failed("", 1, { allAttempts: undefined })];
export const id = (request: Request): string => effectIdWith(attemptOf(request), "-charge");
