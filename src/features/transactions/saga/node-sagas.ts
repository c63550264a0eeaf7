/**
 * The sagas of a node: one engine for all of them, opened when it is first needed, started and stopped with the node.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { decisions } from '../../../core/primitives/decision/decision.ts'
import { decisionRunnerOf } from '../../../core/primitives/decision/node-runner.ts'
import type { Decisions } from '../../../core/primitives/decision/types.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { claimName } from '../coordinator/transaction-name.ts'
import { publishOpenTransactions } from '../find-transactions/progress.ts'
import type { SagaDefinition } from './definition.ts'
import { createIdGenerator, createSagaEngine } from './engine.ts'
import type { RunOptions, SagaEngine, SagaHandle } from './types.ts'

export interface NodeSagas extends Part {
  readonly stopping: AbortSignal
  newId(): string
  engine(): Promise<SagaEngine>
  /** @param current returns the definition with the steps added so far. */
  define(current: () => Definition): DefinedSaga
  definitionOf(name: string, version: number): Definition | undefined
}

export interface DefinedSaga {
  /** Whether it is registered with the engine, so that no more steps can be added. */
  isComplete(): boolean
  /** Registers all versions of the name, starts the engine, and begins a saga. */
  begin(input: unknown, options: RunOptions): Promise<{ readonly id: string }>
}

export type Definition = SagaDefinition<unknown, unknown>

interface Entry {
  readonly current: () => Definition
  handle?: SagaHandle<unknown, unknown>
}

/** Reads instances as they are stored, whichever process runs them. */
export async function storedSagas(node: HoldfastNode): Promise<Pick<Decisions, 'find' | 'list'>> {
  return decisions(node.runtime, await node.port('records'))
}

export function getNodeSagas(node: HoldfastNode): NodeSagas {
  return node.part('sagas', 'sagas', {}, () => createNodeSagas(node))
}

function createNodeSagas(node: HoldfastNode): NodeSagas {
  const entries = new Map<string, Entry>()
  const shared = decisionRunnerOf(node)
  const engine = openOnce(open)
  const lifecycle = createLifecycle('the saga engine', {
    drain: async (drainMs) => (await engine.settled())?.close({ drainMs }),
  })
  const newId = createIdGenerator(node.runtime)
  let started = false

  async function open(): Promise<SagaEngine> {
    const { runtime, observer, namespace } = node
    const parked = (name: string, id: string, step: string): void =>
      node.emit('transactionParked', { name, id, step })
    const runner = await shared.runner()
    return createSagaEngine(runtime, await node.port('records'), {
      observer,
      namespace,
      parked,
      runner,
      newId,
      replaces: node.singleton,
    })
  }

  /** Registers all sagas, or those of one name, and starts the engine. */
  async function activate(name?: string): Promise<void> {
    const opened = await engine()
    for (const entry of entries.values()) {
      const definition = entry.current()
      if (entry.handle !== undefined || (name ?? definition.name) !== definition.name) continue
      entry.handle = opened.register(definition)
    }
    publishOpenTransactions(node)
    if (!lifecycle.stopping.aborted) opened.start()
  }

  const newest = (name: string): Definition =>
    [...entries.values()]
      .map((item) => item.current())
      .filter((item) => item.name === name)
      .reduce((item, other) => (item.version > other.version ? item : other))

  function add(current: () => Definition): Entry {
    const { name, version } = current()
    const tag = `${name}@${version}`
    if (entries.has(tag) && !node.singleton) {
      throw new InvalidArgumentError(
        `saga "${name}" is defined already in version ${version}; define it once and import it`,
        { details: { name, version } },
      )
    }
    const entry: Entry = { current }
    entries.set(tag, entry)
    return entry
  }

  return {
    role: 'worker',
    ...lifecycle.running,
    stopping: lifecycle.stopping,
    newId,
    engine,
    definitionOf: (name, version) => entries.get(`${name}@${version}`)?.current(),
    define(current) {
      const { name, version } = current()
      claimName(node, name, 'saga')
      const entry = add(current)
      const latest = (): Entry => entries.get(`${name}@${version}`) ?? entry
      const { inOrder } = shared
      async function activated(): Promise<NonNullable<Entry['handle']>> {
        do await activate(name)
        while (node.singleton && latest().handle === undefined)
        const { handle } = latest()
        if (handle === undefined) throw new Error('unreachable: the name was completed')
        return handle
      }
      // For a definition after the node's start. Its steps are added in the same tick, before this task runs.
      if (started) node.runtime.tasks.spawn('saga-defined-late', () => activate(name))
      return {
        isComplete: () => entry.handle !== undefined,
        async begin(input, options) {
          const key = options.id === undefined ? undefined : `${name}/${options.id}`
          const inTurn = <Result>(write: () => Promise<Result>): Promise<Result> =>
            key === undefined ? write() : inOrder(key, write)
          const registered = latest().handle
          if (registered !== undefined && (key === undefined || !shared.hasCallInFlight(key)))
            return inTurn(() => registered.begin(input, options))
          // Copied now, since the caller may change it while this call waits.
          const { inputValues } = newest(name)
          const copy = inputValues.decode(inputValues.encode(input))
          return inTurn(async () => (await activated()).begin(copy, options))
        },
      }
    },
    async start() {
      started = true
      await activate()
    },
  }
}
