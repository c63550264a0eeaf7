/**
 * `list` and `clear`. Both read a page of keys, and then read or delete its entries in batches.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError, outcomeOf } from '../../../core/errors/errors.ts'
import type { KeyQueues } from '../../../core/primitives/calls/key-queues.ts'
import { abortedWaitError, untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { utf8SortKey } from '../../../core/runtime/text/utf8-order.ts'
import type { Entries } from './entries.ts'
import { type EntryFormat, rangeOf, toStoredKey } from './format.ts'
import type { StoreListOptions } from './types.ts'

export interface RangeContext<Value> {
  readonly subject: string
  readonly entries: Entries
  readonly format: EntryFormat<Value>
  readonly queues: KeyQueues
}

const keysPerPage = 1_000
const valuesPerPage = 100

/** No stored key has a NUL, so none lies between a key and this. */
const successorOf = (storedKey: string): string => `${storedKey}\x01`

export function withSignal<Result>(
  signal: AbortSignal | undefined,
  work: () => Promise<Result>,
): Promise<Result> {
  if (signal?.aborted) throw abortedWaitError(signal)
  return untilAborted(work(), signal)
}

async function* keyPages(
  { entries, queues }: RangeContext<unknown>,
  { prefix = '', after, limit = keysPerPage, signal }: StoreListOptions,
): AsyncIterable<readonly string[]> {
  let { from, before } = rangeOf(prefix)
  await withSignal(signal, () => queues.settled(from))
  const resumed = after === undefined ? from : successorOf(toStoredKey(after))
  if (utf8SortKey(resumed) > utf8SortKey(from)) from = resumed
  for (;;) {
    const keys = await withSignal(signal, () => entries.keys({ from, before, limit }))
    yield keys
    if (keys.length < limit) return
    from = successorOf(keys.at(-1) as string)
  }
}

export async function* listEntries<Value>(
  context: RangeContext<Value>,
  options: StoreListOptions,
): AsyncIterable<{ key: string; value: Value }> {
  const { entries, format } = context
  let { prefix = '', limit: left = Number.POSITIVE_INFINITY, signal } = options
  for await (const keys of keyPages(context, options)) {
    for (let start = 0; start < keys.length; start += valuesPerPage) {
      const page = keys.slice(start, start + valuesPerPage)
      const found = await withSignal(signal, () =>
        Promise.all(page.map((key) => entries.get(key, false))),
      )
      for (const [index, entry] of found.entries()) {
        if (entry === undefined) continue
        const key = format.keyOf(page[index] as string, entry.value)
        if (!key.startsWith(prefix)) continue
        yield { key, value: await format.decode(entry.value) }
        left -= 1
        if (left === 0) return
      }
    }
  }
}

export async function clearEntries(context: RangeContext<unknown>, prefix: string): Promise<void> {
  const { subject, entries, format, queues } = context
  const { isExact } = rangeOf(prefix)
  let mayHaveDeleted = false

  async function remove(key: string): Promise<boolean> {
    if (!isExact) {
      const entry = await entries.get(key, false)
      if (!entry || !format.keyOf(key, entry.value).startsWith(prefix)) return false
    }
    return entries.put({ key, expected: 'present', value: undefined, expiresInMs: 0 })
  }

  try {
    for await (const keys of keyPages(context, { prefix })) {
      const results = await Promise.allSettled(
        keys.map((key) => queues.run(key, undefined, () => remove(key))),
      )
      mayHaveDeleted ||= results.some((result) =>
        result.status === 'fulfilled' ? result.value : outcomeOf(result.reason) === 'unknown',
      )
      for (const result of results) if (result.status === 'rejected') throw result.reason
    }
  } catch (cause) {
    if (!mayHaveDeleted) throw cause
    const message = `${subject} may be partly cleared; call clear() again: ${errorMessage(cause)}`
    throw new OutcomeUnknownError(message, { cause })
  }
}
