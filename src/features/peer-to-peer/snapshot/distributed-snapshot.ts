/**
 * Distributed snapshot: a consistent cut through processes that send each other messages, taken while they go on.
 *
 * Guaranteed: messages of `send` arrive once and in order; a cut is whole, and has each of them either in a state or in
 * flight. Not guaranteed: anything about calls, queues or databases; that state outlives its process, unless you keep a cut.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireList,
  requireNode,
  requireObject,
  requireOneOf,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  createSnapshotPart,
  type DistributedSnapshot,
  type DistributedSnapshotOptions,
} from './snapshot-part.ts'

const names = optionNames<DistributedSnapshotOptions<unknown, unknown>>({
  members: true,
  record: true,
  receive: true,
  restore: true,
})

const membersMax = 64

/**
 * Defines a Chandy–Lamport snapshot: a fixed group of processes exchange messages, and `take` records a consistent
 * global state while they keep running.
 *
 * It covers only messages that go through `send`. Every member must define it and start its node.
 *
 * @example
 * let balance = 100
 * const money = distributedSnapshot(node, 'money', {
 *   members: ['ann', 'bob'],
 *   record: () => balance,
 *   receive: (cents: number) => void (balance += cents),
 * })
 * await node.start()
 * const cut = await money.take({ timeoutMs: 30_000 })
 */
export function distributedSnapshot<State, Message = unknown>(
  node: HoldfastNode,
  name: string,
  options: DistributedSnapshotOptions<State, Message>,
): DistributedSnapshot<State, Message> {
  requireNode(node)
  requireText('name of the snapshot', name, 100)
  const subject = `of the snapshot "${name}"`
  requireObject(`options ${subject}`, options, ['members', 'record', 'receive'])
  const { members, record, receive, restore } = options
  requireList(`members ${subject}`, members, membersMax)
  for (const member of members) requireText(`one of the members ${subject}`, member, 200)
  if (new Set(members).size < members.length) {
    throw new InvalidArgumentError(
      `members ${subject} is ${shownValue(members.join())}; expected each name once`,
    )
  }
  requireOneOf(`this process among the members ${subject}`, node.runtime.identity.process, members)
  requireFunction(`record ${subject}`, record)
  requireFunction(`receive ${subject}`, receive)
  if (restore !== undefined) requireFunction(`restore ${subject}`, restore)
  checkOptionNames(node, `the snapshot "${name}"`, options, names)
  return node.part('snapshot', name, options, () => createSnapshotPart(node, name, options))
}
