/**
 * Transactions of etcd and their JSON: conditions, then one of two lists of operations, all in one step. In JSON keys and
 * values are base64, and 64-bit numbers are text.
 */
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'

export interface KeyRange {
  readonly key: string
  /** All keys from `key` to before this one. Absent: only `key`. */
  readonly end?: Uint8Array
}

/** All keys that start with `prefix`. @throws {InvalidArgumentError} it is empty. */
export function keysBelow(prefix: string): KeyRange {
  requireText('prefix', prefix, 10_000)
  const end = Buffer.from(prefix)
  // The last byte of UTF-8 is never 255, so the next prefix is one more.
  end[end.length - 1] = (end.at(-1) ?? 0) + 1
  return { key: prefix, end }
}

/** True if it holds for every key of the range. A key that does not exist has the number 0. */
export interface Condition {
  readonly keys: KeyRange
  /** The revision that made the key, the last one that wrote it, or the lease on which it lives. */
  readonly of: 'create' | 'mod' | 'lease'
  readonly is: 'equal' | 'less' | 'greater'
  readonly to: bigint
}

export type Operation =
  | {
      readonly get: KeyRange
      readonly limit?: number
      /** The order of what is found. */
      readonly by?: 'key' | 'create'
      /** Only keys that this revision has created. */
      readonly created?: bigint
    }
  | { readonly put: string; readonly value: string; readonly lease?: bigint }
  | { readonly delete: KeyRange }
  | Transaction

export interface Transaction {
  readonly compare: readonly Condition[]
  readonly success: readonly Operation[]
  readonly failure?: readonly Operation[]
}

export interface KeyValue {
  readonly key: string
  readonly value: string
  readonly created: bigint
  readonly modified: bigint
  /** 0: it stays until it is deleted. */
  readonly lease: bigint
}

export interface TransactionAnswer {
  /** Whether all conditions held. */
  readonly succeeded: boolean
  /** The revision of the store after the transaction. */
  readonly revision: bigint
  /** The result of each executed operation, in order. */
  readonly answers: readonly OperationAnswer[]
}

export interface OperationAnswer {
  /** The keys that a `get` returned. */
  readonly found: readonly KeyValue[]
  /** The number of keys that a `delete` removed. */
  readonly deleted: number
  /** The result of a nested transaction. */
  readonly inner?: TransactionAnswer
}

const base64 = (text: string | Uint8Array): string => Buffer.from(text).toString('base64')

function text(encoded: unknown = ''): string {
  // For an object, `Buffer.from` would allocate whatever `length` it claims.
  if (typeof encoded !== 'string') throw new TypeError('a key or value is not text')
  return Buffer.from(encoded, 'base64').toString()
}

export const rangeJson = ({ key, end }: KeyRange): object => ({
  key: base64(key),
  ...(end && { range_end: base64(end) }),
})

function conditionJson({ keys, of, is, to }: Condition): object {
  const field = { create: 'create_revision', mod: 'mod_revision', lease: 'lease' }[of]
  const comparison = { target: of.toUpperCase(), result: is.toUpperCase(), [field]: String(to) }
  return { ...rangeJson(keys), ...comparison }
}

export function getJson(operation: Extract<Operation, { readonly get: KeyRange }>): object {
  const { get, limit = 0, by = 'key', created = 0n } = operation
  const order = { sort_target: by.toUpperCase(), sort_order: 'ASCEND' }
  const only = { min_create_revision: String(created), max_create_revision: String(created) }
  return { ...rangeJson(get), limit: String(limit), ...order, ...only }
}

function operationJson(operation: Operation): object {
  if ('get' in operation) return { request_range: getJson(operation) }
  if ('put' in operation) {
    const { put, value, lease = 0n } = operation
    return { request_put: { key: base64(put), value: base64(value), lease: String(lease) } }
  }
  if ('delete' in operation) return { request_delete_range: rangeJson(operation.delete) }
  return { request_txn: transactionJson(operation) }
}

export const transactionJson = (transaction: Transaction): object => ({
  compare: transaction.compare.map(conditionJson),
  success: transaction.success.map(operationJson),
  failure: (transaction.failure ?? []).map(operationJson),
})

/** Empty and zero fields are left out of the JSON. */
export interface KeyValueJson {
  readonly key: string
  readonly value?: string
  readonly create_revision?: string
  readonly mod_revision?: string
  readonly lease?: string
}

export interface TransactionJson {
  readonly header?: { readonly revision?: string }
  readonly succeeded?: boolean
  readonly responses?: readonly {
    readonly response_range?: { readonly kvs?: readonly KeyValueJson[] }
    readonly response_delete_range?: { readonly deleted?: string }
    readonly response_txn?: TransactionJson
  }[]
}

/** @throws {OutcomeUnknownError} the message does not have the form that `read` expects. */
export function readReply<Json, Reply>(read: (json: Json) => Reply, json: object): Reply {
  try {
    return read(json as Json)
  } catch (cause) {
    throw new OutcomeUnknownError('etcd sent a reply that cannot be read', { cause })
  }
}

export function parseKeyValue(json: KeyValueJson): KeyValue {
  return {
    key: text(json.key),
    value: text(json.value),
    created: BigInt(json.create_revision ?? 0),
    modified: BigInt(json.mod_revision ?? 0),
    lease: BigInt(json.lease ?? 0),
  }
}

export function parseTransactionResult(json: TransactionJson): TransactionAnswer {
  return {
    succeeded: json.succeeded ?? false,
    revision: BigInt(json.header?.revision ?? 0),
    answers: (json.responses ?? []).map((response) => ({
      found: (response.response_range?.kvs ?? []).map(parseKeyValue),
      deleted: Number(response.response_delete_range?.deleted ?? 0),
      ...(response.response_txn && { inner: parseTransactionResult(response.response_txn) }),
    })),
  }
}
