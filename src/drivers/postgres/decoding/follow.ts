/**
 * Follows the commits of one outbox in the WAL, and watches how much WAL the slot keeps.
 *
 * A commit is in the WAL before other sessions see it: for a moment, or for as long as it waits for a synchronous standby.
 * So each row is held back until a snapshot shows its transaction as ended.
 */
import { LimitExceededError, UnavailableError } from '../../../core/errors/errors.ts'
import type { CommitListener } from '../../../core/ports/data/commit-stream.ts'
import { exponentialMs } from '../../../core/runtime/backoff.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { digest, type PostgresConnection } from '../client.ts'
import { openReplication, type ReplicationLibrary, silenceMaxMs } from './replication-connection.ts'

export interface FollowOptions {
  readonly timers: Timers
  readonly library: ReplicationLibrary
  readonly connection: PostgresConnection
  readonly client: object
  readonly walBytesMax: number
}

const checkEveryMs = 2_000
const heldMax = 100_000
const pollBackoff = { baseMs: 1, capMs: 500 }

export async function follow(options: FollowOptions, listener: CommitListener): Promise<void> {
  const { timers, library, connection, client, walBytesMax } = options
  async function selectValue(text: string, ...values: string[]): Promise<string> {
    const [row] = await connection.query<{ value: string | null }>(
      `select (${text})::text as value`,
      values,
    )
    return row?.value ?? ''
  }
  const table = Number(await selectValue(`'holdfast_outbox'::regclass::oid`))
  const slot = `holdfast_${digest(`${await selectValue('current_database()')} ${table} ${listener.outbox}`)}`
  const selectFromSlot = (value: string) =>
    selectValue(`select ${value} from pg_replication_slots where slot_name = $1`, slot)
  // A former follower of this outbox may still have the slot.
  await selectFromSlot('pg_terminate_backend(active_pid, 2000)')
  if (listener.signal.aborted) return

  const ended = new AbortController()
  const waitOptions = { signal: ended.signal, background: true }
  const onError = (error: unknown): void => ended.abort(error)
  const wakes = notifier(timers)
  /** Rows from the stream whose transactions are not yet visible, in the order of their commits. */
  const held: { readonly xid: number; readonly seq: string }[] = []
  let xid = 0

  async function reportCommits(): Promise<void> {
    // A commit from before the slot is not in the stream, and may still be invisible.
    const newest = await selectValue('pg_current_xact_id()')
    const haveEnded = () =>
      selectValue('pg_snapshot_xmin(pg_current_snapshot()) > $1::xid8', newest)
    for (let round = 1; (await haveEnded()) !== 'true'; round += 1) {
      await sleep(timers, exponentialMs(pollBackoff, round), waitOptions)
    }
    if (!ended.signal.aborted) listener.ready()
    for (let round = 1; !ended.signal.aborted; round += 1) {
      wakes.clear()
      if (held.length === 0) await wakes.wait(waitOptions)
      ended.signal.throwIfAborted()
      const isVisible = parseSnapshot(await selectValue('pg_current_snapshot()'))
      // Rows are reported in order, so those behind an invisible one wait for it.
      const count = held.findIndex((row) => !isVisible(row.xid))
      if (count === 0) await sleep(timers, exponentialMs(pollBackoff, round), waitOptions)
      else if (!ended.signal.aborted) {
        round = 0
        listener.committed(held.splice(0, count < 0 ? held.length : count).map(({ seq }) => seq))
      }
    }
  }

  const replication = openReplication(library, {
    client,
    slot,
    onError,
    onStart: () => void reportCommits().catch(onError),
    onChange(change) {
      xid = change.xid ?? xid
      // The library reads the table's oid as a signed number.
      const isOutboxTable = (change.relation?.relationOid ?? 0) >>> 0 === table
      if (!isOutboxTable || change.new?.outbox !== listener.outbox) return
      held.push({ xid, seq: String(change.new.seq) })
      if (held.length <= heldMax) wakes.notify()
      else onError(new LimitExceededError(`${heldMax} rows wait to become visible`))
    },
  })
  listener.signal.addEventListener('abort', onError)
  try {
    for (let silentMs = 0; silentMs <= silenceMaxMs;) {
      await sleep(timers, checkEveryMs, waitOptions)
      silentMs = replication.acknowledge() ? 0 : silentMs + checkEveryMs
      const walBytes = Number(
        await selectFromSlot('greatest(0, pg_current_wal_lsn() - restart_lsn)'),
      )
      listener.measured(walBytes)
      if (walBytes <= walBytesMax) continue
      throw new LimitExceededError(
        `slot ${slot} kept ${walBytes} bytes of WAL; walBytesMax is ${walBytesMax}`,
      )
    }
    throw new UnavailableError(`the stream was silent for ${silenceMaxMs} ms`)
  } catch (error) {
    onError(error)
    if (!listener.signal.aborted) throw ended.signal.reason
  } finally {
    listener.signal.removeEventListener('abort', onError)
    replication.close()
  }
}

/** A snapshot is `xmin:xmax:open,open` in 64 bits. The stream has only the low 32 bits, which wrap around. */
function parseSnapshot(snapshot: string): (xid: number) => boolean {
  const [, xmax = 0, ...open] = (snapshot.match(/\d+/g) ?? []).map((id) => Number(id) | 0)
  return (xid) => ((xid - xmax) | 0) < 0 && !open.includes(xid | 0)
}
