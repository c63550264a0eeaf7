/**
 * A topic's consumer group. Its processes share the partitions, and resume from the group's checkpoints. Its dead letters are
 * kept in a queue.
 */

import { CapabilityMissingError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { withDefault } from '../../../core/options/defaults.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Page, Part, Running } from '../../../core/ports/node.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import {
  type ConsumeOptions,
  checkConsumerNames,
  consumerLabels,
  groupConsumeNames,
  resolveConsumerOptions,
} from '../queue/consume-options.ts'
import {
  type DeadLetter,
  limitDeadLetters,
  type Redriven,
  type RedriveOptions,
} from '../queue/dead-letters.ts'
import type { Handler } from '../queue/handler.ts'
import { createDeadQueue } from './dead-letters/dead-queue.ts'
import { createGroupConsumer } from './group-consumer.ts'
import { claimLabel, isAmbiguous } from './group-label.ts'
import type { LazyLog } from './lazy-log.ts'
import { LocalSemaphore } from './local-semaphore.ts'
import type { GroupDefinition, GroupOptions, GroupResources } from './types.ts'

export interface GroupStats {
  /** Consumer lag: messages that the group has not finished. */
  readonly waiting: number
  /** The age of the oldest unfinished message. */
  readonly oldestMs: number
  readonly dead: number
  /** Consumers that are in the group now. */
  readonly members: number
}

/** The options of a queue's consumer without the rate limit, which would stall whole partitions, and without `prefetch`. */
export type GroupConsumeOptions = Omit<ConsumeOptions, 'count' | 'everyMs' | 'prefetch'>

export interface Group<Payload> {
  /**
   * Joins the group from `node.start()` until it is stopped. Returning acknowledges the message. If the handler throws,
   * the message is retried while the rest of its key waits, or of its partition if it has no key. After `attemptsMax` attempts or a refusal it becomes a
   * dead letter. In a rebalance, a running handler has `ttlMs` to finish before its partition moves.
   */
  consume(handler: Handler<Payload>, options?: Partial<GroupConsumeOptions>): Running
  /** Lists the group's dead letters, oldest first. */
  deadLetters(page?: Page): AsyncIterable<DeadLetter>
  /**
   * Passes dead letters to the handler again, each followed by the messages of its key that wait behind it.
   * @returns how many were moved.
   */
  redrive(selector: Redriven, options?: RedriveOptions): Promise<number>
  /**
   * Deletes the dead letters with up to 1_000 ids, which can then be sent again. The messages that wait behind them continue in order.
   * @returns how many were deleted.
   */
  discard(ids: readonly string[]): Promise<number>
  /** Reads how far the group lags behind the topic. */
  stats(): Promise<GroupStats>
}

const groupNames = optionNames<GroupOptions>(
  { start: true, followers: true, keepUnread: true },
  { fromBeginning: 'start', from: 'start' },
)

const clockSkewMs = 1_000

/** @returns its label. @throws {InvalidArgumentError} */
export function checkGroup(
  context: HoldfastNode,
  topic: string,
  name: string,
  options: GroupOptions,
): string {
  requireText(`name of a group of topic "${topic}"`, name, 90)
  const label = `${topic}.${name}`
  requireText(`name of topic "${topic}" with its group`, label, 95)
  requireOptions(`options of the group "${label}"`, options)
  checkOptionNames(context, `group "${label}"`, options, groupNames)
  const { start = 'oldest', followers = 'park', keepUnread = true } = options
  requireOneOf(`followers of the group "${label}"`, followers, ['continue', 'park'])
  requireBoolean(`keepUnread of the group "${label}"`, keepUnread)
  const isTime = start instanceof Date && Number.isFinite(start.getTime())
  if (isTime && start.getTime() > context.runtime.clock.wallMs() + clockSkewMs) {
    throw new InvalidArgumentError(
      `start of the group "${label}" lies in the future; expected a Date in the past, or "newest"`,
    )
  }
  if (start === 'oldest' || start === 'newest' || isTime) return label
  throw new InvalidArgumentError(
    `start of the group "${label}" is ${shownValue(start)}; expected "oldest", "newest" or a valid Date`,
  )
}

/** @throws {InvalidArgumentError} the group has consumers. */
export async function deleteGroup(log: LazyLog, name: string): Promise<void> {
  const subject = `the group "${log.name}.${name}"`
  const store = await log.open()
  if (store.deleteGroup === undefined)
    throw new CapabilityMissingError(`the engine of ${subject} cannot delete groups`)
  const { members } = await store.stats(log.name, name)
  if (members > 0) {
    throw new InvalidArgumentError(
      `${subject} has ${members} consumers; stop them first. One that has crashed counts for its ttlMs`,
    )
  }
  await store.deleteGroup(log.name, name)
}

export function createGroup<Payload>(definition: GroupDefinition<Payload>): Group<Payload> & Part {
  const { log, name, label } = definition
  const { node } = log
  const calls = trackCalls(node, `group "${label}"`)
  const lifecycle = createLifecycle(`group "${label}"`, { drain: calls.drain })
  const resourcesFor = (claimed: string) => ({
    label: claimed,
    dead: createDeadQueue({ ...definition, label: claimed }),
  })
  const unambiguous = isAmbiguous(label) ? undefined : resourcesFor(label)
  const openResources = openOnce(async () => {
    if (unambiguous !== undefined) return unambiguous
    const claimed = await claimLabel(await node.port('records'), log.name, name)
    // Operators name a group by its label.
    node.part('group', claimed, {}, () => part)
    return resourcesFor(claimed)
  })
  async function* listDeadLetters(page?: Page): AsyncIterable<DeadLetter> {
    yield* (await openResources()).dead.list(page)
  }
  const nextConsumerLabel = consumerLabels(node, 'group-consumer', label)
  const part: Group<Payload> & Part = {
    consume(handler, given) {
      const options = withDefault(given, 'concurrency', 1)
      checkConsumerNames(node, `consume() of group "${label}"`, options, groupConsumeNames)
      const resolved = resolveConsumerOptions(label, handler, options)
      const { concurrency } = options
      requireInteger(`concurrency of group "${label}"`, concurrency, 1, 10_000)
      const key = node.singleton ? `${log.name.length}:${label}` : nextConsumerLabel()
      const slots = new LocalSemaphore(concurrency)
      const { ttlMs, holdMaxMs } = resolved
      const { attemptsMax, backoff } = options
      const queueOptions = {
        concurrency,
        ttlMs,
        holdMaxMs,
        ...(attemptsMax !== undefined && { attemptsMax }),
        ...(backoff !== undefined && { backoff }),
      }
      const consumeRedriven = (
        resources: Omit<GroupResources<Payload>, 'letters'>,
      ): GroupResources<Payload> => ({
        ...resources,
        letters: resources.dead.consume(handler, queueOptions, slots),
      })
      const resourceSource =
        unambiguous === undefined
          ? openOnce(() => openResources().then(consumeRedriven))
          : consumeRedriven(unambiguous)
      return node.part('group-consumer', key, {}, () =>
        createGroupConsumer({ ...definition, ...resolved, slots, handler }, resourceSource),
      )
    },
    deadLetters: (page) => limitDeadLetters(node, page, listDeadLetters(page)),
    redrive(selector, rate) {
      const move = async (): Promise<number> => (await openResources()).dead.redrive(selector, rate)
      return rate === undefined ? calls.run(move) : move()
    },
    discard: (ids) => calls.run(async () => (await openResources()).dead.discard(ids)),
    async stats() {
      const [store, { dead }] = await Promise.all([log.open(), openResources()])
      const { waiting, oldestMs, members } = await store.stats(log.name, name)
      return dead.addToStats({ waiting, oldestMs, members })
    },
    ...lifecycle.running,
  }
  return part
}
