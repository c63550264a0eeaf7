/**
 * Converts the keys that `node.idempotency()` stored, in releases 0.1 to 0.6. They have a tenant where a name belongs, often the empty
 * one, and `[operation, fingerprint]` where the hash of the request belongs.
 *
 * Each is copied to the idempotency that is named after its operation, and the original expires by itself. A marker records that this
 * is done, so later starts cost one read.
 *
 * A stored key is `<length of name>:<name>/<id>`. For the operation "pay" and the id "abc":
 *
 *     tenant   original      name of the copy   key of the copy
 *     none     0:/abc        pay                3:pay/abc
 *     acme     4:acme/abc    pay/tenants        11:pay/tenants/4:acme/abc
 *
 * Old and new keys share one space. The first record of each prefix tells whether that prefix is scanned for old keys.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import { throwReadError } from '../../../core/errors/read-error.ts'
import { isEncrypted, type TolerantPage } from '../../../core/ports/data/encryption.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { RecordStore, StoredRecord } from '../../../core/ports/record-store.ts'
import { type OpenOnce, openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import { keySpace } from './idempotent-keys.ts'
import { decodeKey, encodeKey, type KeyRecord, keyPrefixOf } from './key-record.ts'

export interface KeyTimes {
  readonly ttlMs: number
  readonly retainMs: number
}

/** The property of an idempotency that has its `KeyTimes`. */
export const keyTimes: unique symbol = Symbol.for('holdfast.idempotency.times')

const marker = ['idempotency-conversions', 'operation-keys'] as const
const noTenant = keyPrefixOf('')
const pageMax = 100
const shownNamesMax = 10

/**
 * Whether the record has the old form, whose `request` is a JSON array and not a hash. Every release has written `v` and
 * `request` first, so the start of the text is enough.
 */
const isOperationKey = ({ value }: StoredRecord): boolean => value.startsWith('{"v":1,"request":"[')

const conversions = new WeakMap<HoldfastNode, OpenOnce<true>>()

/**
 * All idempotencies of a node share it.
 * @throws {ConfigurationError} a key has no idempotency to go to, so a retry of its request would run the work again.
 */
export function conversionOf(node: HoldfastNode): OpenOnce<true> {
  const conversion =
    conversions.get(node) ??
    openOnce(async () => {
      // No work has run yet, whatever became of a copy.
      await convert(node, await node.port('idempotency', keySpace)).catch(throwReadError)
      return true as const
    })
  conversions.set(node, conversion)
  return conversion
}

async function convert(node: HoldfastNode, records: RecordStore): Promise<void> {
  if ((await records.get(...marker)) !== undefined) return
  const firstKeys = await firstOfEachPrefix(records)
  const missing = new Set<string>()
  for (const first of firstKeys.filter(isOperationKey)) {
    for await (const page of pagesFrom(records, first)) {
      const writes: Promise<void>[] = []
      for (const copy of page.filter(isOperationKey).map(toCopy)) {
        const idempotency = node.findPart('idempotency', copy.name)
        const times: KeyTimes | undefined = Object(idempotency)[keyTimes]
        if (times === undefined) missing.add(copy.name)
        else writes.push(store(records, copy, times))
      }
      await Promise.all(writes)
    }
  }
  if (missing.size > 0) throw missingNamesError([...missing])
  // No marker is written for an empty space, which is as quick to check again. Nor is one written if this process could not
  // decrypt a record, so that a process with the secret still converts it.
  if (firstKeys.length === 0 || firstKeys.some(({ value }) => isEncrypted(value))) return
  // A number is not encrypted, so processes with other secrets can read it.
  await records.add(...marker, { by: 1 })
}

function list(records: RecordStore, after: string | undefined, limit: number) {
  const page: TolerantPage = { ...(after !== undefined && { after }), limit, keepsUnreadable: true }
  return records.list(keySpace, page)
}

/** The key up to the slash after its name or tenant. */
function prefixOf(key: string): string {
  return key.slice(0, key.indexOf(':') + Number.parseInt(key, 10) + 2) || key
}

/** Costs one read for each name or tenant, however many keys they have. */
async function firstOfEachPrefix(records: RecordStore): Promise<StoredRecord[]> {
  const found: StoredRecord[] = []
  for (let after: string | undefined; ;) {
    const [first] = await list(records, after, 1)
    if (first === undefined) return found
    found.push(first)
    // `0` is the character after the slash.
    after = prefixOf(first.key).replace(/\/$/, '0')
  }
}

/** The records that have the prefix of `first`. */
async function* pagesFrom(records: RecordStore, first: StoredRecord) {
  const prefix = prefixOf(first.key)
  let page: readonly StoredRecord[] = [first]
  for (let last = page.at(-1); last !== undefined; last = page.at(-1)) {
    yield page
    page = (await list(records, last.key, pageMax)).filter(({ key }) => key.startsWith(prefix))
  }
}

interface Copy {
  readonly name: string
  readonly key: string
  readonly record: KeyRecord
}

/**
 * The copy of a key with a tenant is found only if the program puts that tenant into its ids. The program confirms that it does
 * by defining the separate name `<operation>/tenants`.
 */
function toCopy({ key, value }: StoredRecord): Copy {
  const stored = decodeKey(key, value)
  const [operation, fingerprint] = JSON.parse(stored.request) as [string, string]
  const hasTenant = !key.startsWith(noTenant)
  const name = hasTenant ? `${operation}/tenants` : operation
  const id = hasTenant ? key : key.slice(noTenant.length)
  const request = sha256Hex(JSON.stringify(fingerprint))
  // Unfinished work has passed the original key to other services, so its next attempt must pass the same one.
  const attemptId = stored.answer === undefined ? key : undefined
  return { name, key: keyPrefixOf(name) + id, record: { ...stored, request, attemptId } }
}

/** The store does not tell when the original expires, so the retention begins again. */
async function store(records: RecordStore, { key, record }: Copy, times: KeyTimes): Promise<void> {
  const write = {
    space: keySpace,
    key,
    value: encodeKey(record),
    dueInMs: record.owner === undefined ? 'never' : times.ttlMs,
    expiresInMs: times.retainMs + times.ttlMs,
  } as const
  if ((await records.put({ ...write, expected: 'absent' })) !== undefined) return
  const existing = await records.get(keySpace, key)
  if (existing === undefined || !isOutdated(decodeKey(key, existing.value), record)) return
  await records.put({ ...write, expected: existing.version })
}

/**
 * An earlier copy of an open key is outdated if the original has got its response since. So is the copy that the upgrade from
 * format 1 makes, which lacks `attemptId`.
 */
function isOutdated(existing: KeyRecord, copy: KeyRecord): boolean {
  if (existing.answer !== undefined || existing.request !== copy.request) return false
  if (copy.answer !== undefined) return true
  return existing.attemptId === undefined && existing.attempts === copy.attempts
}

function missingNamesError(names: readonly string[]): ConfigurationError {
  const shown = names.slice(0, shownNamesMax).map((name) => JSON.stringify(name))
  if (names.length > shownNamesMax) shown.push(`${names.length - shownNamesMax} more`)
  return new ConfigurationError(
    `the store has responses of node.idempotency() that this program would not find, so retried requests would run twice. Before node.start(), define idempotency(node, name, options) for each of these names: ${shown.join(', ')}. Pass run() the fingerprint as its request, and under a name that ends in "/tenants" the id "<length of tenant>:<tenant>/<key>". Or wait until the responses have expired`,
    { details: { names } },
  )
}
