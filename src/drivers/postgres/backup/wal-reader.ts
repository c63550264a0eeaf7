/**
 * Log shipping for Postgres: reads the write-ahead log that a physical replication slot holds back. The slot advances
 * only when the archive has confirmed, so the log waits on the server while no backup runs.
 *
 * A promoted standby continues the log of its former primary. Its slot is new, so it must still have the files that the archive lacks.
 *
 * The log is read in rounds. A round commits a heartbeat, notes how far the log is flushed, and returns pieces until
 * `next` has reached that end. Only its last piece has `untilMs`, the time up to which the archive is then complete.
 */
import { Buffer } from 'node:buffer'
import { CorruptDataError, UnavailableError } from '../../../core/errors/errors.ts'
import { type LogFollower, pieceBytes } from '../../../core/ports/data/backup-engine.ts'
import { digest, type PostgresConnection } from '../client.ts'
import { restoreIdSql } from './lineage.ts'
import { descendsFrom, hex, parseHistory, readHistory, readWalFile } from './timelines.ts'

export type WalReader = Pick<LogFollower, 'read' | 'confirm'>

/** A WAL chunk consists of this header as a line of JSON, followed by bytes of the file. */
export interface WalHeader {
  readonly file: string
  readonly offset: number
  readonly fileBytes: number
  /** The timeline history file. Only the first chunk of a timeline has it. */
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

/** Two standbys can be promoted to the same timeline, so a position also has a digest of this many bytes before it. */
const tailBytes = 64
const tailOf = (bytes: Buffer): string => `${bytes.length}.${digest(bytes.toString('hex'))}`

/** The log as one server has it, across its timelines. */
async function openServerLog(connection: PostgresConnection, state: SlotState) {
  const size = BigInt(state.fileBytes)
  const ancestors = parseHistory(await readHistory(connection, state.timeline))
  const timelineAt = (byte: bigint): string =>
    ancestors.find(({ end }) => byte / size < end / size)?.timeline ?? state.timeline
  const fileAt = (byte: bigint): string =>
    timelineAt(byte) + hex(byte >> 32n) + hex(BigInt.asUintN(32, byte) / size)
  const read = (byte: bigint, length: number): Promise<Buffer> =>
    readWalFile(connection, fileAt(byte), Number(byte % size), length)
  return {
    timelineAt,
    fileAt,
    read,
    /** Postgres renames a file before it reuses it. */
    has: async (byte: bigint, { kept }: SlotState): Promise<boolean> =>
      BigInt(kept) / size <= byte / size || (await read(byte, 1)).length > 0,
    /** @param tail absent in positions of 0.6. */
    async continues(timeline: string, byte: bigint, tail: string | undefined): Promise<boolean> {
      if (timeline === state.timeline) return byte <= BigInt(state.flushed)
      if (!descendsFrom(ancestors, timeline, byte)) return false
      if (tail === undefined) return true
      const length = Number.parseInt(tail, 10)
      return tailOf(await read(byte - BigInt(length), length)) === tail
    },
  }
}

/**
 * @param position `system/timeline/byte/restore id/tail`. Default: the beginning of the oldest file that the slot holds.
 * @returns `undefined` if this server does not hold that log.
 */
export async function openWalReader(
  connection: PostgresConnection,
  slot: string,
  position: string | undefined,
  checks: RoundChecks,
): Promise<WalReader | undefined> {
  const { query } = connection
  const [first] = await query<SlotState>(slotStateSql, [slot])
  if (first === undefined) return undefined
  const [{ restoreId = '' } = {}] = await query<{ restoreId?: string }>(
    `select ${restoreIdSql} as "restoreId"`,
    [],
  )
  const { system, timeline, fileBytes } = first
  const size = BigInt(fileBytes)
  const log = await openServerLog(connection, first)
  const [archivedSystem = system, archivedTimeline, byte, , tail] = position?.split('/') ?? []
  /** The position in the log of the next byte to ship. */
  let next = byte === undefined ? (BigInt(first.kept) / size) * size : BigInt(byte)
  /** That of the latest piece. */
  let shippedTimeline = archivedTimeline
  let round: { readonly end: bigint; readonly untilMs: number } | undefined

  const isContinued = await log.continues(archivedTimeline ?? timeline, next, tail)
  if (archivedSystem !== system || !isContinued || !(await log.has(next, first))) return undefined

  /** Also checks that the file of `next` has not been recycled. */
  async function readFlushedLsn(): Promise<bigint> {
    const [state] = await query<SlotState>(slotStateSql, [slot])
    const isSame = state?.system === system && state.timeline === timeline
    if (isSame && next <= BigInt(state.flushed) && (await log.has(next, state)))
      return BigInt(state.flushed)
    const [successor] = await query(successorSql, [system, timeline])
    if (successor) {
      throw new UnavailableError('the source leads to a server on a later timeline', {
        details: { hasMoved: true },
      })
    }
    throw new CorruptDataError(`log archiving cannot continue: the slot ${slot} no longer holds it`)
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
      const file = log.fileAt(next)
      const fileTimeline = log.timelineAt(next)
      const isNewTimeline = fileTimeline !== shippedTimeline
      // Recovery needs the first file of a timeline from its start.
      if (isNewTimeline) next -= next % size
      const offset = Number(next % size)
      const length = Math.min(pieceBytes, fileBytes - offset, Number(end - next))
      const bytes = await log.read(next, length)
      const history = (isNewTimeline && (await readHistory(connection, fileTimeline))) || undefined
      // The file may have been recycled while it was read.
      await readFlushedLsn()
      if (bytes.length < length)
        throw new CorruptDataError(`log archiving cannot continue: ${file} is gone`)
      const header: WalHeader = { file, offset, fileBytes, history }
      shippedTimeline = fileTimeline
      next += BigInt(length)
      const hasMore = next < end
      if (!hasMore) round = undefined
      return {
        bytes: Buffer.concat([Buffer.from(`${JSON.stringify(header)}\n`), bytes]),
        position: `${system}/${fileTimeline}/${next}/${restoreId}/${tailOf(bytes.subarray(-tailBytes))}`,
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
