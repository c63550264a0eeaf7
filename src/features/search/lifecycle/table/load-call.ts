/**
 * One call of the user's `load`: its time limit, and the check of its result.
 */
import { DeadlineExceededError, InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { shownValue } from '../../../../core/options/arguments.ts'
import { withoutContext } from '../../../../core/runtime/lifecycle/continuation.ts'
import { onAbort } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { untilAborted } from '../../../../core/runtime/lifecycle/until-aborted.ts'
import { scheduleTimeout } from '../../../../core/runtime/sleep.ts'
import type { IndexContext } from '../context.ts'
import type { TableSource } from './source-option.ts'

/** Clients return a `char(n)` with its padding, which a key lacks. */
const withoutPadding = ({ changes }: TableSource, id: string): string =>
  id.replace(changes.hasListKey ? /(?<! ) +(?="[,\]])/g : /(?<! ) +$/, '')

export async function callLoad(
  { node, name, source, calls, stopping, signal }: IndexContext & { readonly source: TableSource },
  ids: readonly string[],
  timeoutMs: number,
): Promise<ReadonlyMap<string, unknown>> {
  const { timers } = node.runtime
  const subject = `load() of the search index "${name}"`
  const ended = new AbortController()
  const unlisten = onAbort(signal, () => ended.abort(signal.reason))
  const timer = scheduleTimeout(timers, timeoutMs, () => {
    // A shutdown waits for as long as its `drainMs` says.
    if (stopping.aborted) return
    ended.abort(
      new DeadlineExceededError('not-applied', `${subject} did not end within ${timeoutMs} ms`),
    )
  })
  const load = async () => source.load([...ids], { signal: ended.signal })
  let loaded: unknown
  try {
    signal.throwIfAborted()
    loaded = await withoutContext(timers, () => calls.run(() => untilAborted(load(), ended.signal)))
  } catch (error) {
    throw ended.signal.reason ?? error
  } finally {
    unlisten()
    timer.cancel()
  }
  if (!(loaded instanceof Map)) {
    throw new InvalidArgumentError(
      `${subject} returned ${shownValue(loaded)}; expected a Map from id to document`,
    )
  }
  const asked = new Set(ids)
  const rows = new Map<string, unknown>()
  let unaskedCount = 0
  for (const [id, document] of loaded) {
    // Otherwise every row would look deleted.
    if (!['string', 'number', 'bigint'].includes(typeof id))
      throw new InvalidArgumentError(
        `${subject} returned the id ${shownValue(id)}; expected text or an integer`,
      )
    const text = asked.has(String(id)) ? String(id) : withoutPadding(source, String(id))
    if (!asked.has(text)) unaskedCount += 1
    else if (text === String(id) || !rows.has(text)) rows.set(text, document)
  }
  // The missing rows may be among the others, and must not count as deleted.
  if (unaskedCount > 0 && rows.size < asked.size) {
    throw new InvalidArgumentError(
      `${subject} returned ${unaskedCount} ids that were not asked for, and lacks some that were; expected a Map keyed by the ids that it is given`,
    )
  }
  return rows
}
