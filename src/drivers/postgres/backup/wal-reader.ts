/**
 * Log shipping for Postgres: reads the write-ahead log that a physical replication slot holds back. The slot advances
 * only when the archive has confirmed, so the log waits on the server while no backup runs.
 */
import { Buffer } from 'node:buffer'
import { CorruptDataError, UnavailableError } from '../../../core/errors/errors.ts'
import { type LogFollower, pieceBytes } from '../../../core/ports/data/backup-engine.ts'
import type { PostgresConnection } from '../client.ts'
import { restoreIdSql } from './lineage.ts'

export type WalReader = Pick<LogFollower, 'read' | 'confirm'>

/** A WAL chunk consists of this header as a line of JSON, followed by bytes of the file. */
export interface WalHeader {
  readonly file: string
  readonly offset: number
  readonly fileBytes: number
  /** The timeline history file. Only the first chunk has it. */
  readonly history?: string | undefined
}

/** Both throw if a round must not be archived. */
export interface RoundChecks {
  /** Keeps the heartbeat out of the log of a former primary. */
  beforeHeartbeat(): Promise<void>
  /** Only this one proves anything about the time of the heartbeat. */
  afterHeartbeat(): Promise<void>
}

interface SlotState {
  readonly system: string
  readonly timeline: string
  readonly kept: string
  readonly flushed: string
  readonly fileBytes: number
}

const slotStateSql = `select (select system_identifier::text from pg_control_system()) as system,
    left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) as timeline,
    (restart_lsn - '0/0')::text as kept, (pg_current_wal_flush_lsn() - '0/0')::text as flushed,
    pg_size_bytes(current_setting('wal_segment_size'))::int as "fileBytes"
  from pg_replication_slots where slot_name = $1 and wal_status <> 'lost'`

const successorSql = `select 1 as found from pg_control_system()
  where system_identifier::text = $1 and left(pg_walfile_name(pg_current_wal_lsn()), 8) collate "C" > $2`

export const serverMs = 'floor(extract(epoch from clock_timestamp()) * 1000)::text'

/** Recovery stops only at a commit after its target, so each round makes one. It changes no table and waits for no standby. */
const heartbeatSql = `select ${serverMs} as ms, set_config('synchronous_commit', 'local', true),
  pg_logical_emit_message(true, 'holdfast_backup', '')
  from pg_sleep(0.001) -- so that all earlier commits lie in earlier milliseconds`

const hex = (value: bigint): string => value.toString(16).toUpperCase().padStart(8, '0')

/**
 * @param position `system/timeline/byte/restore id`. Default: the beginning of the oldest file that the slot holds.
 * @returns `undefined` if this server does not hold that log.
 */
export async function openWalReader(
  { query }: PostgresConnection,
  slot: string,
  position: string | undefined,
  checks: RoundChecks,
): Promise<WalReader | undefined> {
  const [first] = await query<SlotState>(slotStateSql, [slot])
  if (first === undefined) return undefined
  const [{ restoreId = '' } = {}] = await query<{ restoreId?: string }>(
    `select ${restoreIdSql} as "restoreId"`,
    [],
  )
  const { fileBytes } = first
  const size = BigInt(fileBytes)
  const [system = first.system, timeline = first.timeline, byte] = position?.split('/') ?? []
  let next = byte === undefined ? (BigInt(first.kept) / size) * size : BigInt(byte)
  let needsHistory = position === undefined && timeline !== hex(1n)
  let round: { readonly end: bigint; readonly untilMs: number } | undefined

  const holdsNext = (state: SlotState): boolean =>
    state.system === system &&
    state.timeline === timeline &&
    BigInt(state.kept) / size <= next / size &&
    next <= BigInt(state.flushed)
  if (!holdsNext(first)) return undefined

  async function readFlushedLsn(): Promise<bigint> {
    const [state] = await query<SlotState>(slotStateSql, [slot])
    if (state && holdsNext(state)) return BigInt(state.flushed)
    const [successor] = await query(successorSql, [system, timeline])
    if (successor) {
      throw new UnavailableError('the source leads to a server on a later timeline', {
        details: { hasMoved: true },
      })
    }
    throw new CorruptDataError(`log archiving cannot continue: the slot ${slot} no longer holds it`)
  }

  async function readFile(file: string, offset: number, length: number): Promise<Buffer> {
    const [row] = await query<{ bytes: string | null }>(
      `select encode(pg_read_binary_file($1, $2, $3, true), 'base64') as bytes`,
      [`pg_wal/${file}`, offset, length],
    )
    return Buffer.from(row?.bytes ?? '', 'base64')
  }

  return {
    async read() {
      if (round === undefined) {
        await checks.beforeHeartbeat()
        const [beat] = await query<{ ms: string }>(heartbeatSql)
        const end = await readFlushedLsn()
        await checks.afterHeartbeat()
        round = { end, untilMs: Number(beat?.ms) }
      }
      const { end, untilMs } = round
      const file = timeline + hex(next >> 32n) + hex(BigInt.asUintN(32, next) / size)
      const offset = Number(next % size)
      const length = Math.min(pieceBytes, fileBytes - offset, Number(end - next))
      const bytes = await readFile(file, offset, length)
      const history = needsHistory
        ? await readFile(`${timeline}.history`, 0, pieceBytes)
        : undefined
      await readFlushedLsn() // Checks that the file was not recycled during the read.
      if (bytes.length < length)
        throw new CorruptDataError(`log archiving cannot continue: ${file} is gone`)
      const header: WalHeader = { file, offset, fileBytes, history: history?.toString() }
      needsHistory = false
      next += BigInt(length)
      const hasMore = next < end
      if (!hasMore) round = undefined
      return {
        bytes: Buffer.concat([Buffer.from(`${JSON.stringify(header)}\n`), bytes]),
        position: `${system}/${timeline}/${next}/${restoreId}`,
        untilMs: hasMore ? 0 : untilMs,
        hasMore,
      }
    },
    async confirm(archived) {
      const end = BigInt(archived.split('/')[2] ?? 0)
      await query(
        `select pg_replication_slot_advance(slot_name, $2::pg_lsn) from pg_replication_slots
         where slot_name = $1 and restart_lsn < $2::pg_lsn`,
        [slot, `${hex(end >> 32n)}/${hex(BigInt.asUintN(32, end))}`],
      )
    },
  }
}
