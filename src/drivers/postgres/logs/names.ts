/**
 * The ids of logs in Postgres: each log is declared before it is used, and again if its row is gone.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { LogShape } from '../../../core/ports/log-store.ts'
import { type TopicSubscribers, topicSubscribers } from '../../../core/runtime/notifier.ts'
import { logDefaults } from '../../shared/logs/log-arguments.ts'
import type { PostgresArgument, PostgresConnection } from '../client.ts'
import { isStaleId } from '../server/row-ids.ts'
import { channelPrefix } from './statements.ts'

export interface PostgresLogNames {
  declare(log: string, requested: Partial<LogShape>): Promise<LogShape>
  /**
   * Runs one of `logStatements`.
   * @param values the parameters between the log's id and its name.
   */
  query<Row>(
    log: string,
    text: string,
    values: readonly PostgresArgument[],
    isUrgent?: boolean,
  ): Promise<readonly Row[]>
  /** Returns the log's notification channel. */
  channel(log: string): Promise<string>
  /** Notifies a log's subscribers when it gets a new id, and with it a new channel. */
  readonly idChanges: TopicSubscribers
}

/** The update comes first, because even an insert that meets a conflict uses up an id. */
const declareStatement = `
with known as (
  update holdfast_log l set retain_ms = coalesce($3::bigint, l.retain_ms), length_max = coalesce($4::int, l.length_max)
  where l.name = $1::text returning l.id, l.partitions, l.retain_ms::text, l.length_max),
made as (
  insert into holdfast_log as l (name, partitions, retain_ms, length_max)
  select $1::text, coalesce($2::int, ${logDefaults.partitions}), coalesce($3::bigint, ${logDefaults.retainMs}),
    coalesce($4::int, ${logDefaults.lengthMax}) where not exists (select from known)
  on conflict (name) do update
    set retain_ms = coalesce($3::bigint, l.retain_ms), length_max = coalesce($4::int, l.length_max)
  returning l.id, l.partitions, l.retain_ms::text, l.length_max)
select * from known union all select * from made`

interface ShapeRow {
  readonly id: number
  readonly partitions: number
  readonly retain_ms: string
  readonly length_max: number
}

interface DeclaredLog {
  readonly id: number
  readonly shape: LogShape
}

export function postgresLogNames(
  connection: PostgresConnection,
  namespace: string,
  onEmptied?: () => void,
): PostgresLogNames {
  const declared = new Map<string, DeclaredLog>()
  const idChanges = topicSubscribers()
  const nameOf = (log: string): string => `${namespace}:${log}`

  async function upsert(log: string, requested: Partial<LogShape>): Promise<DeclaredLog> {
    const { partitions = null, retainMs = null, lengthMax = null } = requested
    const values = [nameOf(log), partitions, retainMs, lengthMax]
    const [row] = await connection.query<ShapeRow>(declareStatement, values)
    const { id, partitions: count, retain_ms, length_max } = row as ShapeRow
    return { id, shape: { partitions: count, retainMs: Number(retain_ms), lengthMax: length_max } }
  }
  function remember(log: string, current: DeclaredLog): DeclaredLog {
    const previous = declared.get(log)
    declared.set(log, current)
    if (previous !== undefined && previous.id !== current.id) idChanges.notify(log)
    return current
  }
  const find = async (log: string): Promise<DeclaredLog> =>
    declared.get(log) ?? remember(log, await upsert(log, {}))

  async function redeclare(log: string, stale: DeclaredLog): Promise<DeclaredLog> {
    const current = await upsert(log, stale.shape)
    const { partitions } = stale.shape
    if (current.shape.partitions !== partitions) {
      throw new UnavailableError(
        `the topic "${log}" was created again with ${current.shape.partitions} partitions, and this process uses ${partitions}; restart it`,
      )
    }
    if (declared.get(log) === stale) onEmptied?.()
    return remember(log, current)
  }

  return {
    idChanges,
    declare: async (log, requested) => remember(log, await upsert(log, requested)).shape,
    channel: async (log) => `${channelPrefix}${(await find(log)).id}`,
    async query<Row>(
      log: string,
      text: string,
      values: readonly PostgresArgument[],
      isUrgent = false,
    ) {
      const send = ({ id }: DeclaredLog) =>
        (isUrgent ? connection.urgent : connection).query<Row>(text, [id, ...values, nameOf(log)])
      const cached = await find(log)
      try {
        return await send(cached)
      } catch (error) {
        if (!isStaleId(error)) throw error
        return send(await redeclare(log, cached))
      }
    },
  }
}
