/**
 * A handle holds this process's state for one log: its id, its watermark (see `../routines/logs.sql`) and the partitions that it owns.
 * If the server has lost that history, the handle is dropped. Groups then lose their partitions, and claim them again at the
 * server's checkpoints.
 */
import type { LogShape } from '../../../core/ports/log-store.ts'
import { logDefaults } from '../../shared/logs/log-arguments.ts'
import type { MysqlConnection, MysqlStatements, MysqlValue } from '../client.ts'
import { isReset } from '../sql.ts'

/** A `bigint` or `decimal` column: the settings of the user's pool decide its type. */
export type NumericColumn = number | string

export interface Watermark {
  readonly part: number
  readonly seq: NumericColumn
  readonly appended: NumericColumn
}

export interface LogHandle {
  readonly id: number
  /** With the namespace. */
  readonly name: string
  /** The epoch with which a partition was taken, by `partition:group`. */
  readonly epochs: Map<string, number>
  /** Calls a procedure that first checks the watermark. */
  call<Result>(statements: MysqlStatements, name: string, ...values: MysqlValue[]): Promise<Result>
  /** Advances the watermark to this entry, if it is newer. */
  advanceWatermark(entry: Watermark | undefined): void
}

export interface LogHandles {
  declare(log: string, requested: Partial<LogShape>): Promise<LogShape>
  /** Runs `work`, and again from scratch if it finds that the history has changed. */
  use<Result>(log: string, work: (handle: LogHandle) => Promise<Result>): Promise<Result>
}

interface LogRow {
  readonly id: number
  readonly parts: number
  readonly retain_ms: NumericColumn
  readonly length_max: number
}

export function createLogHandles(
  connection: MysqlConnection,
  namespace: string,
  onReset: (log: string) => void,
): LogHandles {
  const logs = new Map<string, LogHandle>()
  /** A log that is gone is declared again as it was. */
  const shapes = new Map<string, LogShape>()

  async function declare(
    log: string,
    requested: Partial<LogShape>,
  ): Promise<[LogHandle, LogShape]> {
    const { partitions = logDefaults.partitions, retainMs = null, lengthMax = null } = requested
    const name = `${namespace}:${log}`
    const values = [name, partitions, retainMs, lengthMax]
    const [[row]] = (await connection.call('holdfast_log_declare', values)) as [[LogRow]]
    const shape = {
      partitions: row.parts,
      retainMs: Number(row.retain_ms),
      lengthMax: row.length_max,
    }
    const handle = logs.get(log) ?? createLogHandle(row.id, name)
    logs.set(log, handle)
    shapes.set(log, shape)
    return [handle, shape]
  }
  const find = async (log: string): Promise<LogHandle> =>
    logs.get(log) ?? (await declare(log, shapes.get(log) ?? {}))[0]

  return {
    declare: async (log, requested) => (await declare(log, requested))[1],
    async use(log, work) {
      const handle = await find(log)
      try {
        return await work(handle)
      } catch (error) {
        if (!isReset(error)) throw error
        if (logs.get(log) === handle) {
          logs.delete(log)
          connection.reportReset(`the latest entries of the log "${log}"`)
          onReset(log)
        }
        return work(await find(log))
      }
    },
  }
}

function createLogHandle(id: number, name: string): LogHandle {
  let watermark: Watermark = { part: 0, seq: 0, appended: 0 }
  return {
    id,
    name,
    epochs: new Map(),
    call: <Result>(statements: MysqlStatements, procedure: string, ...values: MysqlValue[]) =>
      statements.call(procedure, [
        id,
        name,
        watermark.part,
        watermark.seq,
        watermark.appended,
        ...values,
      ]) as Promise<Result>,
    advanceWatermark(entry) {
      if (entry !== undefined && Number(entry.appended) > Number(watermark.appended))
        watermark = entry
    },
  }
}
