/**
 * `set` and `delete`. A write goes to every live generation with the same version, so a copy of an older document never replaces it.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { LimitExceededError, OutcomeUnknownError, outcomeOf } from '../../../core/errors/errors.ts'
import { orderByKey } from '../../../core/runtime/lifecycle/calls/key-order.ts'
import { type Catalog, type View, writeViewAgeMaxMs } from './catalog.ts'
import {
  type EncodedDocument,
  lenientContent,
  type PreparedDocument,
  strictContent,
  tombstone,
} from './contents.ts'
import type { IndexContext } from './context.ts'
import { type Generation, storedName } from './generations.ts'
import { applyInOrder, createClockOrder, rowOrder } from './versions.ts'

export interface Write {
  readonly id: string
  /** `undefined` for a deletion. */
  readonly encoded: EncodedDocument | undefined
  readonly rowVersion: number | undefined
}

const writesMax = 100_000
/** A write that runs takes several kilobytes, and one that waits little more than its document. This many fill a few commits. */
const runningMax = 2_000

/** Returns a function that runs a write in its turn. Writes of one id take effect in the order of the calls. */
export function createWriteQueue(
  index: string,
): (id: string, write: () => Promise<void>) => Promise<void> {
  const inOrder = orderByKey()
  /** The writes from `admitted` up to `called` wait here, by their numbers. */
  const waiting = new Map<number, () => void>()
  let called = 0
  let admitted = 0
  let running = 0

  /** A write has ended, and passes its place to the oldest one that waits. */
  function admitNext(): void {
    const admit = waiting.get(admitted)
    if (admit === undefined) {
      running -= 1
      return
    }
    waiting.delete(admitted)
    admitted += 1
    admit()
  }

  return (id, write) => {
    if (running + waiting.size >= writesMax) {
      throw new LimitExceededError(
        `${writesMax} writes to the search index "${index}" are in flight; wait for some`,
      )
    }
    const run = (): Promise<void> => inOrder(id, write).finally(admitNext)
    if (running === runningMax)
      return new Promise<void>((admit) => waiting.set(called++, admit)).then(run)
    running += 1
    // In a later tick, as for an admitted write, which it must not overtake.
    return Promise.resolve().then(run)
  }
}

export function createWriter(
  context: IndexContext,
  catalog: Catalog,
): (write: Write) => Promise<void> {
  const { node, name } = context
  const nextOrder = createClockOrder(node.runtime.clock)

  return async ({ id, encoded, rowVersion }) => {
    let view: View = await catalog.usable()
    const own = encoded && (await strictContent(view.own?.layout ?? context.layout, encoded))
    const ownName = view.own && storedName(name, view.own)
    let mayBeApplied = false

    function contentFor(generation: Generation): PreparedDocument | Promise<PreparedDocument> {
      if (encoded === undefined || own === undefined) return tombstone
      if (storedName(name, generation) === ownName) return own
      return lenientContent(context, generation, id, encoded)
    }

    /**
     * The view is refreshed after each write, so a generation that has just been announced gets this write too.
     * @returns the highest version that a generation has in place of this one.
     */
    async function applyToAll(version: number): Promise<number | undefined> {
      const written: string[] = []
      let newest: number | undefined
      for (;;) {
        // One at a time, so whatever a later generation has, the first has had.
        const next = view.live.find((one) => !written.includes(storedName(name, one)))
        if (next === undefined) return newest
        const result = await catalog
          .shardsOf(next)
          .apply({ id, version, ...(await contentFor(next)) })
        written.push(storedName(name, next))
        mayBeApplied ||= result.mayBeApplied
        if (result.newer !== undefined) newest = Math.max(newest ?? 0, result.newer)
        view = await catalog.read(writeViewAgeMaxMs)
      }
    }

    const order =
      rowVersion === undefined ? nextOrder() : rowOrder(rowVersion, encoded === undefined)
    try {
      await applyInOrder(order, applyToAll)
    } catch (cause) {
      if (!mayBeApplied || outcomeOf(cause) === 'unknown') throw cause
      throw new OutcomeUnknownError(
        `"${id}" may have reached only a part of the search index "${name}"; it is safe to repeat: ${errorText(cause)}`,
        { cause },
      )
    }
  }
}
