/**
 * A handle holds this process's state for one log: its id, its watermark (see `verified.ts`) and the partitions that it owns.
 * If the server has lost that history, the handle is dropped. Groups then lose their partitions, and claim them again at the
 * server's checkpoints.
 */
import type { LogShape } from '../../../ports/log-store.ts'
import { logDefaults } from '../../shared/logs/log-arguments.ts'
import type { MariadbConnection, MariadbStatements, MariadbValue } from '../client.ts'
import { isReset } from '../procedure.ts'

/** A `bigint` or `decimal` column: the settings of the user's pool decide its type. */
export type Counted = number | string

export interface Mark {
  readonly part: number
  readonly seq: Counted
  readonly appended: Counted
}

export interface KnownLog {
  readonly id: number
  /** The epoch with which a partition was taken, by `partition:group`. */
  readonly epochs: Map<string, number>
  /** Calls `holdfast_log_NAME_verified`. */
  call<Answer>(on: MariadbStatements, name: string, ...values: MariadbValue[]): Promise<Answer>
  /** Advances the watermark to this entry, if it is newer. */
  saw(entry: Mark | undefined): void
}

export interface KnownLogs {
  declare(log: string, wanted: Partial<LogShape>): Promise<LogShape>
  /** Runs `work`, and again from scratch if it finds that the history has changed. */
  use<Result>(log: string, work: (known: KnownLog) => Promise<Result>): Promise<Result>
}

interface LogRow {
  readonly id: number
  readonly parts: number
  readonly retain_ms: Counted
  readonly length_max: number
}

export function knownLogs(
  connection: MariadbConnection,
  namespace: string,
  onReset: (log: string) => void,
): KnownLogs {
  const logs = new Map<string, KnownLog>()
  /** A log that is gone is declared again as it was. */
  const shapes = new Map<string, LogShape>()

  async function declare(log: string, wanted: Partial<LogShape>): Promise<[KnownLog, LogShape]> {
    const { partitions = logDefaults.partitions, retainMs = null, lengthMax = null } = wanted
    const name = `${namespace}:${log}`
    const values = [name, partitions, retainMs, lengthMax]
    const [[row]] = (await connection.call('holdfast_log_declare', values)) as [[LogRow]]
    const shape = {
      partitions: row.parts,
      retainMs: Number(row.retain_ms),
      lengthMax: row.length_max,
    }
    const known = logs.get(log) ?? knownLog(row.id, name)
    logs.set(log, known)
    shapes.set(log, shape)
    return [known, shape]
  }
  const find = async (log: string): Promise<KnownLog> =>
    logs.get(log) ?? (await declare(log, shapes.get(log) ?? {}))[0]

  return {
    declare: async (log, wanted) => (await declare(log, wanted))[1],
    async use(log, work) {
      const known = await find(log)
      try {
        return await work(known)
      } catch (error) {
        if (!isReset(error)) throw error
        if (logs.get(log) === known) {
          logs.delete(log)
          connection.reportReset(`the latest entries of the log "${log}"`)
          onReset(log)
        }
        return work(await find(log))
      }
    },
  }
}

function knownLog(id: number, name: string): KnownLog {
  let mark: Mark = { part: 0, seq: 0, appended: 0 }
  return {
    id,
    epochs: new Map(),
    call: <Answer>(on: MariadbStatements, procedure: string, ...values: MariadbValue[]) =>
      on.call(`holdfast_log_${procedure}_verified`, [
        ...[id, name, mark.part, mark.seq, mark.appended],
        ...values,
      ]) as Promise<Answer>,
    saw(entry) {
      if (entry !== undefined && Number(entry.appended) > Number(mark.appended)) mark = entry
    },
  }
}
