/**
 * A replicated state machine: every member of a group applies the same commands in the same order.
 *
 * Guaranteed: commands and reads are linearizable; a command that has returned is on the disks of a majority; a command
 * takes effect once per call, and once per id among the last `idsMax`.
 * A member whose `apply` computes something else than the majority's, or than in its own earlier run, stops.
 * Not guaranteed: progress without a majority that agrees.
 */

import { InvalidArgumentError, type Refusal } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkCallOptions } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../../../core/ports/node.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { type StateMachineBackup, validateBackup } from './backup.ts'
import { createGroup, type Group } from './group.ts'
import { exactJson } from './json.ts'
import type { Definition, Replica } from './member/replica.ts'
import { type Protocol, validateProtocol } from './protocol.ts'
import { stateQuota } from './quota.ts'
import { readState } from './read-only.ts'

const names = optionNames<StateMachineOptions<unknown, unknown, unknown>>(
  {
    protocol: true,
    version: true,
    initial: true,
    apply: true,
    idsMax: true,
    restore: true,
    stateBytesMax: true,
  },
  { reducer: 'apply', initialState: 'initial' },
)

const runNames = optionNames<
  NonNullable<Parameters<StateMachine<unknown, unknown, unknown>['run']>[1]>
>({ id: true, ignoreQuota: true, signal: true }, { idempotencyKey: 'id' })

const readNames = optionNames<
  NonNullable<Parameters<StateMachine<unknown, unknown, unknown>['read']>[1]>
>({ consistency: true, signal: true })

export interface StateMachineOptions<State, Command, Result> {
  /** `raft(…)` or `paxos(…)`, with the founding members. */
  readonly protocol: Protocol
  /**
   * Increase it when `apply` changes; commands of older versions must keep their effect. A new version can write once a
   * majority runs it, and older members then stop. 1 to 1_000_000.
   * @defaultValue 1
   */
  readonly version?: number
  /**
   * The first state. It must be JSON, as must all later states, commands and results. Never change it once the group
   * has run.
   */
  readonly initial: State
  /**
   * Applies a command by mutating the state, and returns the result. It must be deterministic: no clock, randomness or
   * I/O. Nothing is rolled back, so refuse before you change the state. `entry.version` is the `version` of the process
   * that proposed the command.
   */
  readonly apply: (
    state: State,
    command: Command,
    entry: { readonly version: number },
  ) => Result | Refusal
  /**
   * Starts a new group from a backup instead of `initial`. The folders must be empty at first. Like `members`, it is the same
   * on every member and stays for the life of the group.
   */
  readonly restore?: StateMachineBackup<NoInfer<State>> | undefined
  /**
   * How many command ids are remembered; the oldest is dropped first. Of results above about 100 characters, the latest
   * 8 Mi characters are kept. 1 to 1_000_000.
   * @defaultValue 100_000
   */
  readonly idsMax?: number
  /**
   * The quota of the state as JSON. Above it this member refuses commands without `ignoreQuota`. A large state is measured
   * less often, so it can exceed the quota somewhat. 1_024 to 500_000_000.
   * @defaultValue a tenth of the heap limit, and at most 256 MiB on Raft and 96 MiB on Paxos
   */
  readonly stateBytesMax?: number
}

export interface StateMachine<State, Command, Result> extends Group {
  /**
   * Commits a command and returns its result.
   * @param options `id` is an idempotency key of 1 to 200 characters. A repeat, through any member, gets the first
   * result. `ignoreQuota` is for commands that do not grow the state.
   * @throws {Refusal} `apply` refused the command.
   * @throws {LimitExceededError} the state is above `stateBytesMax`.
   * @throws {OutcomeUnknownError} run it again with the same id, unless it has `details.applied`. With `details.failed`,
   * `apply` threw, and a repeat gives the same error.
   */
  run(
    command: Command,
    options?: { readonly id?: string; readonly ignoreQuota?: boolean } & Waiting,
  ): Promise<Result>
  /**
   * Reads the state, linearizably by default.
   * @param select selects from the state. If it tries to mutate the state, or throws, it is called again with a copy.
   * @param options `consistency: 'eventual'` reads the local replica, which may be stale.
   */
  read<Seen>(
    select: (state: State) => Seen,
    options?: { readonly consistency?: 'linearizable' | 'eventual' } & Waiting,
  ): Promise<Seen>
  /**
   * Returns a copy of the state and the remembered ids, for `restore`. It is linearizable by default.
   * @param options `consistency: 'eventual'` needs no majority, and may lack the latest commands.
   */
  backup(
    options?: { readonly consistency?: 'linearizable' | 'eventual' } & Waiting,
  ): Promise<StateMachineBackup<State>>
}

/**
 * Defines a replicated state machine on Raft or Paxos: every member applies the same commands in the same order.
 *
 * Commands and reads are linearizable, and a command that has returned is on the disks of a majority. The process takes
 * part from `node.start()` or its first call.
 *
 * @example
 * const tickets = stateMachine(node, 'tickets', {
 *   protocol: raft({ members: ['a', 'b', 'c'] }),
 *   initial: { sold: 0 },
 *   apply: (state, count: number) => (state.sold += count),
 * })
 * await tickets.run(2, { id: order.id })
 */
export function stateMachine<State, Command, Result>(
  node: HoldfastNode,
  name: string,
  options: StateMachineOptions<State, Command, Result>,
): StateMachine<State, Command, Result> {
  requireNode(node)
  requireText('name of the state machine', name, 60)
  const subject = `the state machine "${name}"`
  requireObject(`options of ${subject}`, options, ['protocol', 'initial', 'apply'])
  const { apply, version = 1, idsMax = 100_000, stateBytesMax } = options
  const protocol = validateProtocol(subject, options.protocol)
  const initial = exactJson(`initial of ${subject}`, options.initial)
  requireFunction(`apply of ${subject}`, apply)
  if (Object.prototype.toString.call(apply) === '[object AsyncFunction]') {
    throw new InvalidArgumentError(
      `apply of ${subject} is async; expected a synchronous function, so that all members apply commands in the same order`,
    )
  }
  requireInteger(`version of ${subject}`, version, 1, 1_000_000)
  requireInteger(`idsMax of ${subject}`, idsMax, 1, 1_000_000)
  if (stateBytesMax !== undefined)
    requireInteger(`stateBytesMax of ${subject}`, stateBytesMax, 1_024, 500_000_000)
  checkOptionNames(node, subject, options, names)
  const definition = {
    kind: 'state-machine',
    name,
    subject,
    protocol,
    version,
    idsMax,
    initial,
    apply,
    restore:
      options.restore === undefined
        ? undefined
        : validateBackup(node, subject, options.restore, version),
    isVerified: true,
  }
  return node.part('state machine', name, options, () =>
    createStateMachine<State, Command, Result>(node, definition, stateBytesMax),
  )
}

function createStateMachine<State, Command, Result>(
  node: HoldfastNode,
  definition: Definition,
  stateBytesMax: number | undefined,
): StateMachine<State, Command, Result> & Part {
  const group = createGroup(node, definition)
  const { submit, read, part } = group
  const quota = stateQuota(definition, group, stateBytesMax)
  const subjects = {
    run: `run() of ${definition.subject}`,
    read: `read() of ${definition.subject}`,
    backup: `backup() of ${definition.subject}`,
  }

  function readReplica<Seen>(
    method: 'read' | 'backup',
    options: Parameters<StateMachine<State, Command, Result>['backup']>[0],
    select: (replica: Replica) => Seen,
  ): Promise<Seen> {
    requireOptions(`options of ${method}`, options)
    checkCallOptions(node, subjects[method], options, readNames)
    const { consistency = 'linearizable', signal } = options ?? {}
    requireOneOf('consistency', consistency, ['linearizable', 'eventual'])
    return read(consistency, signal, select)
  }

  return {
    ...part,
    async run(command, options) {
      requireOptions('options of run', options)
      checkCallOptions(node, subjects.run, options, runNames)
      const { id, ignoreQuota = false, signal } = options ?? {}
      if (id !== undefined) requireText('id', id, 200)
      requireBoolean('ignoreQuota', ignoreQuota)
      let sent: unknown = command
      if (!ignoreQuota && quota.mayBeExceeded()) {
        // The caller may change its command during the check.
        sent = JSON.parse(exactJson(`a command of ${definition.subject}`, command))
        await quota.require(id, signal)
      }
      return (await submit(sent, { id, signal, isRepeatable: id !== undefined })) as Result
    },
    async read(select, options) {
      requireFunction('select', select)
      return readReplica('read', options, ({ state }) => {
        const result = readState(state as State, select)
        // The caller is told below that a promise is no JSON.
        catchRejection(result, () => {})
        return typeof result === 'object'
          ? JSON.parse(exactJson('what select returns', result))
          : result
      })
    },
    backup: async (options) =>
      readReplica('backup', options, (replica) => replica.backup() as StateMachineBackup<State>),
  }
}
