/**
 * Follows the commits of one outbox in the WAL, and watches how much WAL the slot keeps.
 *
 * A commit is in the WAL before other sessions see it: for a moment, or for as long as it waits for a synchronous standby.
 * So each row is held back until a snapshot shows its transaction as ended.
 */
import { LimitExceededError, UnavailableError } from '../../../errors.ts'
import type { CommitListener } from '../../../ports/data/commit-stream.ts'
import { exponentialMs } from '../../../runtime/backoff.ts'
import type { Timers } from '../../../runtime/clock.ts'
import { notifier } from '../../../runtime/notifier.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { digest, type PostgresConnection } from '../client.ts'
import {
  type ReplicationLibrary,
  replicationConnection,
  silenceMaxMs,
} from './replication-connection.ts'

export interface FollowOptions {
  readonly timers: Timers
  readonly library: ReplicationLibrary
  readonly connection: PostgresConnection
  readonly client: object
  readonly walBytesMax: number
}

const checkEveryMs = 2_000
const heldMax = 100_000
const looks = { baseMs: 1, capMs: 500 }

export async function follow(options: FollowOptions, listener: CommitListener): Promise<void> {
  const { timers, library, connection, client, walBytesMax } = options
  async function one(text: string, ...values: string[]): Promise<string> {
    const [row] = await connection.query<{ value: string | null }>(
      `select (${text})::text as value`,
      values,
    )
    return row?.value ?? ''
  }
  const table = Number(await one(`'holdfast_outbox'::regclass::oid`))
  const slot = `holdfast_${digest(`${await one('current_database()')} ${table} ${listener.outbox}`)}`
  const ofSlot = (value: string) =>
    one(`select ${value} from pg_replication_slots where slot_name = $1`, slot)
  await ofSlot('pg_terminate_backend(active_pid, 2000)')
  if (listener.signal.aborted) return

  const ended = new AbortController()
  const waiting = { signal: ended.signal, background: true }
  const failed = (error: unknown): void => ended.abort(error)
  const wakes = notifier(timers)
  const held: { readonly xid: number; readonly seq: string }[] = []
  let xid = 0

  async function report(): Promise<void> {
    // A commit from before the slot is not in the stream, and may still be invisible.
    const newest = await one('pg_current_xact_id()')
    const haveEnded = () => one('pg_snapshot_xmin(pg_current_snapshot()) > $1::xid8', newest)
    for (let round = 1; (await haveEnded()) !== 'true'; round += 1) {
      await sleep(timers, exponentialMs(looks, round), waiting)
    }
    if (!ended.signal.aborted) listener.ready()
    for (let round = 1; !ended.signal.aborted; round += 1) {
      wakes.clear()
      if (held.length === 0) await wakes.wait(waiting)
      ended.signal.throwIfAborted()
      const isVisible = visibleIn(await one('pg_current_snapshot()'))
      const count = held.findIndex((row) => !isVisible(row.xid))
      if (count === 0) await sleep(timers, exponentialMs(looks, round), waiting)
      else if (!ended.signal.aborted) {
        round = 0
        listener.committed(held.splice(0, count < 0 ? held.length : count).map(({ seq }) => seq))
      }
    }
  }

  const replication = replicationConnection(library, {
    client,
    slot,
    failed,
    started: () => void report().catch(failed),
    changed(change) {
      xid = change.xid ?? xid
      if (
        change.new?.outbox !== listener.outbox ||
        (change.relation?.relationOid ?? 0) >>> 0 !== table
      )
        return
      if (held.push({ xid, seq: String(change.new.seq) }) <= heldMax) wakes.notify()
      else failed(new LimitExceededError(`${heldMax} rows wait to become visible`))
    },
  })
  listener.signal.addEventListener('abort', failed)
  try {
    for (let silentMs = 0; silentMs <= silenceMaxMs; ) {
      await sleep(timers, checkEveryMs, waiting)
      silentMs = replication.acknowledge() ? 0 : silentMs + checkEveryMs
      const walBytes = Number(await ofSlot('greatest(0, pg_current_wal_lsn() - restart_lsn)'))
      listener.measured(walBytes)
      if (walBytes <= walBytesMax) continue
      throw new LimitExceededError(
        `slot ${slot} kept ${walBytes} bytes of WAL; walBytesMax is ${walBytesMax}`,
      )
    }
    throw new UnavailableError(`the stream was silent for ${silenceMaxMs} ms`)
  } catch (error) {
    failed(error)
    if (!listener.signal.aborted) throw ended.signal.reason
  } finally {
    listener.signal.removeEventListener('abort', failed)
    replication.close()
  }
}

/** A snapshot is `xmin:xmax:open,open` in 64 bits. The stream has only the low 32 bits, which wrap around. */
function visibleIn(snapshot: string): (xid: number) => boolean {
  const [, xmax = 0, ...open] = (snapshot.match(/\d+/g) ?? []).map((id) => Number(id) | 0)
  return (xid) => ((xid - xmax) | 0) < 0 && !open.includes(xid | 0)
}
