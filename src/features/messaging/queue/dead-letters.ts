/**
 * Lists the dead letters of a queue, discards them, and redrives them at once or at a limited rate.
 */

import { CapabilityMissingError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import type { MisuseContext } from '../../../core/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Page } from '../../../core/ports/node.ts'
import type {
  QueueInspection,
  DeadLetter as StoredLetter,
} from '../../../core/ports/queue-store.ts'
import { limitListing } from '../../../core/primitives/calls/limited-reads.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { checkDiscard, checkPage } from '../dispatch/dead-letter-page.ts'
import type { LazyQueue } from './lazy-queue.ts'
import type { Payloads } from './payloads.ts'

/** A message that was refused, has used up its attempts, or waits behind such a message of its key. It never expires. */
export interface DeadLetter {
  readonly id: string
  readonly key: string | undefined
  /** The last failure: the text of a refusal, or an error with its code, stack and causes. At most 4_096 characters. */
  readonly reason: string
  /** 0 if it waits behind a dead letter of its key, whose `reason` it has. */
  readonly attempts: number
  readonly diedAt: Date
  readonly headers: Readonly<Record<string, string>>
  /** The stored payload, neither validated nor upgraded. A string or a `Buffer` if it cannot be read. */
  readonly payload: unknown
  /** Pass it as `after` to list the dead letters that follow. */
  readonly position: string
}

/** Selects dead letters: by id, all current ones, or by a predicate. */
export type Redriven =
  readonly string[] | 'all' | ((letter: DeadLetter) => boolean | Promise<boolean>)

export interface RedriveOptions {
  /** Dead letters to move in each `everyMs`. 1 to 1_000. */
  readonly count: number
  /** The pause between two batches. 1 to 86_400_000. */
  readonly everyMs: number
}

// Letters come with their bodies, which may be large.
const pageMax = 100
const redriveMax = 1_000
/** The maximum number of ids that one redrive selects. */
const selectedMax = 100_000

const redriveOptionNames = optionNames<RedriveOptions>({ count: true, everyMs: true })

async function requireInspection(queue: LazyQueue): Promise<QueueInspection> {
  const { inspection } = (await queue.open()).store
  if (inspection !== undefined) return inspection
  const { name } = queue
  throw new CapabilityMissingError(
    `the engine of queue "${name}" cannot list dead letters; consume them instead: queue(node, '${name}.dead')`,
    { details: { queue: name, capability: 'inspection' } },
  )
}

/** An abort between two letters throws the signal's own reason, on which programs may depend. */
export async function* limitDeadLetters(
  node: HoldfastNode,
  page: Page | undefined,
  letters: AsyncIterable<DeadLetter>,
): AsyncIterable<DeadLetter> {
  checkPage(node, page)
  const signal = page?.signal
  signal?.throwIfAborted()
  for await (const letter of limitListing(node, signal, letters)) {
    yield letter
    signal?.throwIfAborted()
  }
}

/** Yields dead letters, oldest first, up to `limit`. */
export async function* listDeadLetters(
  queue: LazyQueue,
  payloads: Payloads<unknown>,
  page?: Page,
): AsyncIterable<DeadLetter> {
  const { after, limit = Number.POSITIVE_INFINITY } = page ?? {}
  const inspection = await requireInspection(queue)
  let remaining = limit
  let last = after
  while (remaining > 0) {
    const size = Math.min(remaining, pageMax)
    const from = last === undefined ? { limit: size } : { limit: size, after: last }
    const letters = await inspection.deadLetters(queue.name, from)
    for (const letter of letters) yield await toDeadLetter(letter, payloads)
    last = letters.at(-1)?.position
    remaining = letters.length < size ? 0 : remaining - size
  }
}

async function toDeadLetter(
  { message, reason, attempts, diedAtMs, position }: StoredLetter,
  payloads: Payloads<unknown>,
): Promise<DeadLetter> {
  const { id, key, headers = {} } = message
  const diedAt = new Date(diedAtMs)
  return {
    id,
    key,
    reason,
    attempts,
    diedAt,
    headers,
    payload: await payloads.decodeForDisplay(message),
    position,
  }
}

/** @returns how many were redriven. It stops early if `signal` aborts. */
export async function redrive(
  queue: LazyQueue,
  payloads: Payloads<unknown>,
  selector: Redriven,
  rate: RedriveOptions | undefined,
  signal: AbortSignal,
): Promise<number> {
  checkRedrive(queue.node, selector, rate)
  const inspection = await requireInspection(queue)
  if (selector === 'all' && rate === undefined) return inspection.redrive(queue.name, 'all')
  const ids =
    typeof selector === 'object'
      ? [...new Set(selector)]
      : await selectIds(queue, payloads, selector)
  const count = rate?.count ?? redriveMax
  let moved = 0
  for (let start = 0; start < ids.length && !signal.aborted; start += count) {
    if (start > 0 && rate !== undefined) {
      const { timers } = queue.node.runtime
      await sleep(timers, rate.everyMs, { signal }).catch(() => {})
      if (signal.aborted) break
    }
    moved += await inspection.redrive(queue.name, ids.slice(start, start + count))
  }
  return moved
}

/** @throws {InvalidArgumentError} names the option, the value and the expectation. */
export function checkRedrive(
  context: MisuseContext,
  selector: Redriven,
  rate: RedriveOptions | undefined,
): void {
  if (selector !== 'all' && typeof selector !== 'function' && !Array.isArray(selector)) {
    throw new InvalidArgumentError(
      `redrive got ${shownValue(selector)}; expected a list of ids, 'all' or a function of a letter`,
    )
  }
  if (Array.isArray(selector))
    for (const id of selector) requireText('id of a dead letter', id, 200)
  if (rate === undefined) return
  requireOptions('options', rate)
  checkOptionNames(context, 'redrive()', rate, redriveOptionNames)
  requireInteger('count', rate.count, 1, redriveMax)
  requireInteger('everyMs', rate.everyMs, 1, 86_400_000)
}

/** @returns how many were deleted. */
export async function discard(queue: LazyQueue, ids: readonly string[]): Promise<number> {
  checkDiscard(ids)
  const { name } = queue
  const { admin } = (await queue.open()).store
  if (admin !== undefined) return ids.length === 0 ? 0 : admin.discard(name, ids)
  throw new CapabilityMissingError(
    `the engine of queue "${name}" cannot discard dead letters; redrive them, or delete them with the broker's tools`,
    { details: { queue: name, capability: 'admin' } },
  )
}

/** All ids are selected before any is moved. Otherwise a message that fails again could be redriven forever. */
async function selectIds(
  queue: LazyQueue,
  payloads: Payloads<unknown>,
  selector: Exclude<Redriven, readonly string[]>,
): Promise<readonly string[]> {
  const ids = new Set<string>()
  for await (const letter of listDeadLetters(queue, payloads)) {
    if (selector === 'all' || (await selector(letter))) ids.add(letter.id)
    if (ids.size === selectedMax) break
  }
  return [...ids]
}
