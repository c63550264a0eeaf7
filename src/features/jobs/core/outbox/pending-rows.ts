/**
 * Finds the outbox rows of a job that `beginIn` has written, and that the relay has not yet added to the job store. A message
 * may be encrypted, so the id of its row carries what a query needs. It is a stored format, `job-JOB-RANDOM-NAMEk`:
 *
 * | part | characters | content |
 * | --- | --- | --- |
 * | `JOB` | 20 | a digest of the job's name and id; with `job-` it is the *prefix* |
 * | `RANDOM` | 16 | begins with `own` if the job is for the store in the outbox's own database |
 * | `NAME` | 8 | a digest of the job's name |
 * | `k` or `n` | 1 | `k` if the job has a debounce key or a unique key |
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { createBatcher } from '../../../../core/primitives/calls/batcher.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import { isMissingTable } from '../../../../core/sql/join/join.ts'

/** Stored: the name of the outbox, and of the part that takes its messages. */
export const outboxName = 'holdfast-jobs'

export interface PendingRow {
  readonly seq: number
  readonly id: string
  /** Set for a dead letter. It is encrypted like the message. */
  readonly reason: string | undefined
  /** It was read inside the user's open transaction, which may have written it. */
  readonly isDirty: boolean
}

interface Lookup {
  readonly prefix: string
  readonly deadlineMs: number
}

/** `undefined` if the database has not answered by the deadline. */
type LookupResult = readonly PendingRow[] | undefined

/** Stored format. The row ids of release 0.3 are hexadecimal. */
const marker = 'job-'
/** Stored format: replaces the first random digits. */
const localMarker = 'own'
const prefixLength = 24
const hashKey = new Uint8Array(32)
const batchMax = 64
const lookups = processWide(
  'pending-rows.lookups',
  () => new WeakMap<HoldfastNode, (lookup: Lookup) => Promise<LookupResult>>(),
)

export const outboxPath = (node: HoldfastNode): string => `${node.namespace}/${outboxName}`

export const toPrefix = ({ runtime }: HoldfastNode, name: string, id: string): string =>
  `${marker}${runtime.cryptography.hmac(hashKey, `${name}\0${id}`)}`.slice(0, prefixLength)

const toNameDigest = ({ runtime }: HoldfastNode, name: string): string =>
  runtime.cryptography.hmac(hashKey, name).slice(0, 8)

/** @param isLocal the job is for the store in the outbox's own database. */
export function newRowId(
  node: HoldfastNode,
  name: string,
  id: string,
  { hasKey, isLocal }: { readonly hasKey: boolean; readonly isLocal: boolean },
): string {
  const random = `${isLocal ? localMarker : ''}${node.runtime.random.id('message')}`.slice(0, 16)
  return `${toPrefix(node, name, id)}-${random}-${toNameDigest(node, name)}${hasKey ? 'k' : 'n'}`
}

/** Lists the oldest rows that wait for the relay. Those of earlier releases are included, because they may have any name. */
export async function listPendingRows(
  node: HoldfastNode,
  database: DatabaseStore,
  name: string,
  { onlyKeyed, limit }: { readonly onlyKeyed: boolean; readonly limit: number },
): Promise<readonly { readonly seq: number; readonly prefix: string }[]> {
  const text = `SELECT seq, id FROM holdfast_outbox WHERE outbox = ? AND (id LIKE ? OR id NOT LIKE ?)
    ORDER BY seq LIMIT ${limit}`
  const suffix = `%-${toNameDigest(node, name)}${onlyKeyed ? 'k' : '_'}`
  // An id that does not end in a hyphen and nine characters is of an earlier release.
  const values = [outboxPath(node), suffix, `%-${'_'.repeat(9)}`]
  try {
    const { rows } = await database.run({ text, values, allowsDirtyRead: true })
    return rows.map(({ seq, id }) => ({
      seq: Number(seq),
      prefix: toText(id).slice(0, prefixLength),
    }))
  } catch (error) {
    if (isMissingTable(error)) return []
    throw error
  }
}

/**
 * Rows of release 0.3 do not name their job, and are not found. Row ids have no index, so a node scans the backlog for many
 * jobs at once, with one statement at a time.
 */
export function findPendingRows(
  node: HoldfastNode,
  database: DatabaseStore,
  name: string,
  id: string,
  deadlineMs: number,
): Promise<LookupResult> {
  const { clock, timers } = node.runtime
  const lookup =
    lookups.get(node) ??
    createBatcher<Lookup, LookupResult>({
      defer: timers.defer,
      inFlightMax: 1,
      sizeMax: batchMax,
      async send(batch) {
        // Otherwise the queue would grow without bound while statements time out.
        if (batch.every((one) => one.deadlineMs <= clock.monotonicMs())) return []
        const prefixes = batch.map(({ prefix }) => prefix)
        const rows = await selectRows(database, outboxPath(node), prefixes)
        return prefixes.map((prefix) => rows.filter((row) => row.id.startsWith(prefix)))
      },
    })
  lookups.set(node, lookup)
  return new Promise((resolve, reject) => {
    const leftMs = Math.max(0, deadlineMs - clock.monotonicMs())
    const timer = timers.schedule(leftMs, () => resolve(undefined))
    lookup({ prefix: toPrefix(node, name, id), deadlineMs })
      .finally(() => timer.cancel())
      .then(resolve, reject)
  })
}

async function selectRows(
  database: DatabaseStore,
  path: string,
  prefixes: readonly string[],
): Promise<readonly PendingRow[]> {
  // Padding limits the number of distinct statements that the database sees.
  const length = prefixes.length === 1 ? 1 : batchMax
  const padded = Array.from({ length }, (_, index) => prefixes[index] ?? '')
  const text = `SELECT seq, id, reason FROM holdfast_outbox WHERE outbox IN (?, ?)
    AND SUBSTR(id, 1, ${prefixLength}) IN (${padded.map(() => '?').join(', ')})`
  const values = [path, `${path}.dead`, ...padded]
  try {
    const { rows, isDirty = false } = await database.run({ text, values, allowsDirtyRead: true })
    return rows.map(({ seq, id, reason }) => ({
      seq: Number(seq),
      id: toText(id),
      reason: reason === null ? undefined : toText(reason),
      isDirty,
    }))
  } catch (error) {
    if (isMissingTable(error)) return []
    throw error
  }
}

/** Dead letters count, because an operator may retry them. */
export async function hasOutboxRows(
  node: HoldfastNode,
  database: DatabaseStore,
  which: 'any' | 'local',
): Promise<boolean> {
  const text = 'SELECT seq FROM holdfast_outbox WHERE outbox IN (?, ?) AND id LIKE ? LIMIT 1'
  const pattern = which === 'local' ? `%-${localMarker}%` : '%'
  const values = [outboxPath(node), `${outboxPath(node)}.dead`, pattern]
  try {
    return (await database.run({ text, values, allowsDirtyRead: true })).rows.length > 0
  } catch (cause) {
    if (isMissingTable(cause)) return false
    if (outcomeOf(cause) !== 'unknown') throw cause
    const message = `the outbox "${outboxName}" could not be read: ${errorMessage(cause)}`
    throw new UnavailableError(message, { cause })
  }
}

const toText = (value: unknown): string =>
  value instanceof Uint8Array ? new TextDecoder().decode(value) : String(value)
