/**
 * The rows whose load has failed. Their ids are stored, so that the other rows go on, and are loaded again until that succeeds.
 */
import type { View } from '../catalog.ts'
import { type Generation, registerId, retriesName } from '../generations.ts'
import type { Registers } from '../registers.ts'
import { recordRejected, rejectedRowsOf } from './rejected-rows.ts'
import { type LoadRequest, type LoadResult, loadRows, type TableContext } from './row-loader.ts'

export interface Retries {
  /** Loads rows, and stores which of them are rejected. The caller adds those that have failed. */
  load(request: LoadRequest): Promise<LoadResult>
  add(generation: Generation, ids: readonly string[]): Promise<void>
  /** Loads each row once. @returns how many have failed again. */
  run(view: View, generation: Generation): Promise<number>
  /** Loads each rejected row once. */
  reloadRejected(generation: Generation): Promise<void>
}

/** Stored: the result of the last run, and the version of the register `failed` before it. */
interface LastRun {
  readonly after: number
  readonly remaining: number
}

/** For loads that no change is waiting behind. */
export const patientLoadMs = { group: 60_000, single: 60_000 }

/** At least 1 if any row is waiting for a retry. Exact after each run. */
export function countFailedRows({ registers }: View, generation: Generation): number {
  const failed = registers.get(registerId('failed', generation))
  const last = registers.get(registerId('retried', generation))?.value as LastRun | undefined
  return Math.max(last?.remaining ?? 0, failed?.version === last?.after ? 0 : 1)
}

export function createRetries(context: TableContext): Retries {
  const { catalog, stopping } = context
  const pendingOf = (generation: Generation): Registers =>
    catalog.listOf(retriesName(context.name, generation))

  async function load(request: LoadRequest): Promise<LoadResult> {
    const result = await loadRows(context, request)
    await recordRejected(rejectedRowsOf(context, catalog, request.generation), result)
    return result
  }

  async function add(generation: Generation, ids: readonly string[]): Promise<void> {
    if (ids.length === 0) return
    await Promise.all(ids.map((id) => pendingOf(generation).replace(id, true)))
    await catalog.registers.replace(registerId('failed', generation), true)
  }

  return {
    load,
    add,
    async reloadRejected(generation) {
      for await (const page of rejectedRowsOf(context, catalog, generation).pages()) {
        stopping.throwIfAborted()
        const ids = page.map(({ id }) => id)
        const { failed } = await load({ generation, ids, timeoutMs: patientLoadMs, givesUp: true })
        await add(generation, failed)
      }
    },
    async run(view, generation) {
      if (countFailedRows(view, generation) === 0) return 0
      const pending = pendingOf(generation)
      let remaining = 0
      for await (const page of pending.pages()) {
        stopping.throwIfAborted()
        const ids = page.map(({ id }) => id)
        const request = { generation, ids, timeoutMs: patientLoadMs, givesUp: false }
        const { failed } = await load(request)
        remaining += failed.length
        // An id that has failed again meanwhile has a higher version, and stays.
        const done = page.filter(({ id }) => !failed.includes(id))
        await Promise.all(
          done.map(({ id, version }) =>
            pending.write({ id, version: version + 1, value: undefined }),
          ),
        )
      }
      const after = view.registers.get(registerId('failed', generation))?.version ?? 0
      const last: LastRun = { after, remaining }
      await catalog.registers.replace(registerId('retried', generation), last)
      return remaining
    },
  }
}
