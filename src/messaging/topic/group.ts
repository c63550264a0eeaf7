/**
 * A group of a topic (consumer group): its processes share the partitions, and each goes on where the last one was.
 * What it gives up is kept in a queue of its own.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { requireInteger, requireOptions, requireText, shownValue } from '../../ports/arguments.ts'
import type { Page, Part, Running } from '../../ports/node.ts'
import type { MisuseContext } from '../../ports/options/misuse.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { lifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import {
  type ConsumeOptions,
  checkConsumer,
  checkConsumerNames,
  groupConsumeNames,
} from '../queue/consume-options.ts'
import type { DeadLetter, Redriven, RedriveOptions } from '../queue/dead-letters.ts'
import type { Handler } from '../queue/handler.ts'
import type { GroupDefinition, GroupOptions } from './contract.ts'
import { deadQueue } from './dead-queue.ts'
import { groupConsumer } from './group-consumer.ts'

export interface GroupStats {
  /** Consumer lag: messages that the group has not finished. */
  readonly waiting: number
  /** The age of the oldest unfinished message. */
  readonly oldestMs: number
  readonly dead: number
  /** Consumers that are in the group now. */
  readonly members: number
}

/** The options of a queue's consumer without the rate limit, which would stall whole partitions. */
export type GroupConsumeOptions = Omit<ConsumeOptions, 'count' | 'everyMs'>

export interface Group<Payload> {
  /**
   * Joins the group from `node.start()` until it is stopped. Returning acknowledges the message. If the handler throws,
   * the message is retried while the rest of its partition waits. After `attemptsMax` attempts or a refusal it becomes a
   * dead letter. In a rebalance, a running handler has `ttlMs` to finish before its partition moves.
   */
  consume(handler: Handler<Payload>, options: GroupConsumeOptions): Running
  /** Lists the group's dead letters, oldest first. */
  deadLetters(page?: Page): AsyncIterable<DeadLetter>
  /**
   * Passes dead letters to the handler again, outside the order of their partition.
   * @returns how many were moved.
   */
  redrive(which: Redriven, options?: RedriveOptions): Promise<number>
  stats(): Promise<GroupStats>
}

const groupNames = optionNames<GroupOptions>(
  { start: true },
  { fromBeginning: 'start', from: 'start' },
)

/** @returns its label. @throws {InvalidArgumentError} */
export function checkGroup(
  context: MisuseContext,
  topic: string,
  name: string,
  options: GroupOptions,
): string {
  requireText(`name of a group of topic "${topic}"`, name, 90)
  const label = `${topic}.${name}`
  requireText(`name of topic "${topic}" with its group`, label, 95)
  requireOptions(`options of the group "${label}"`, options)
  checkOptionNames(context, `group "${label}"`, options, groupNames)
  const { start = 'oldest' } = options
  const isTime = start instanceof Date && Number.isFinite(start.getTime())
  if (start === 'oldest' || start === 'newest' || isTime) return label
  throw new InvalidArgumentError(
    `start of the group "${label}" is ${shownValue(start)}; expected "oldest", "newest" or a valid Date`,
  )
}

export function groupPart<Payload>(definition: GroupDefinition<Payload>): Group<Payload> & Part {
  const { log, name, label } = definition
  const { node } = log
  const life = lifecycle(`group "${label}"`)
  const dead = deadQueue(definition)
  let consumers = 0
  return {
    consume(handler, options) {
      checkConsumerNames(node, `consume() of group "${label}"`, options, groupConsumeNames)
      const known = checkConsumer(label, handler, options)
      const { concurrency } = options
      requireInteger(`concurrency of group "${label}"`, concurrency, 1, 10_000)
      consumers += 1
      const part = consumers === 1 ? label : `${label} ${consumers}`
      const { pace, ...own } = known
      const letters = dead.consume(handler, { ...own, ...pace, concurrency })
      return node.part('group-consumer', part, {}, () =>
        groupConsumer({ ...definition, ...known, concurrency, handler, dead, letters }),
      )
    },
    deadLetters: dead.letters,
    redrive: dead.redrive,
    async stats() {
      const store = await log.open()
      const [{ waiting, oldestMs, members }, letters] = await Promise.all([
        store.stats(log.name, name),
        dead.count(),
      ])
      return { waiting, oldestMs, dead: letters, members }
    },
    ...life.running,
  }
}
