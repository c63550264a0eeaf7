/**
 * The sagas of a node: one engine for all of them, opened when it is first needed, started and stopped with the node.
 */

import { InvalidArgumentError } from '../../errors.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import { decisions } from '../../primitives/decision/decision.ts'
import { decisionRunnerOf } from '../../primitives/decision/node-runner.ts'
import type { Decisions } from '../../primitives/decision/types.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { claimName } from '../coordinator/transaction-name.ts'
import type { RunOptions, SagaEngine, SagaHandle } from './contract.ts'
import type { SagaDefinition } from './definition.ts'
import { sagaEngine } from './engine.ts'

export interface Sagas extends Part {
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

interface Known {
  readonly current: () => Definition
  handle?: SagaHandle<unknown, unknown>
}

/** Reads instances as they are stored, whichever process runs them. */
export async function storedSagas(node: HoldfastNode): Promise<Pick<Decisions, 'find' | 'list'>> {
  return decisions(node.runtime, await node.port('records'))
}

export function sagasOf(node: HoldfastNode): Sagas {
  return node.part('sagas', 'sagas', {}, () => sagasPart(node))
}

function sagasPart(node: HoldfastNode): Sagas {
  const known = new Map<string, Known>()
  const shared = decisionRunnerOf(node)
  const engine = openOnce(open)
  const lifecycle = createLifecycle('the saga engine', {
    drain: async (drainMs) => (await engine.settled())?.close({ drainMs }),
  })
  let started = false

  async function open(): Promise<SagaEngine> {
    const { runtime, observer } = node
    const parked = (name: string, id: string, step: string): void =>
      node.emit('transactionParked', { name, id, step })
    const runner = await shared.runner()
    return sagaEngine(runtime, await node.port('records'), { observer, parked, runner })
  }

  /** Registers all sagas, or those of one name, and starts the engine. */
  async function work(name?: string): Promise<void> {
    const opened = await engine()
    for (const one of known.values()) {
      const definition = one.current()
      if (one.handle !== undefined || (name ?? definition.name) !== definition.name) continue
      one.handle = opened.register(definition)
    }
    opened.start()
  }

  const newest = (name: string): Definition =>
    [...known.values()]
      .map((one) => one.current())
      .filter((one) => one.name === name)
      .reduce((one, other) => (one.version > other.version ? one : other))

  function add(current: () => Definition): Known {
    const { name, version } = current()
    const tag = `${name}@${version}`
    if (known.has(tag)) {
      throw new InvalidArgumentError(
        `saga "${name}" is defined already in version ${version}; define it once and import it`,
        { details: { name, version } },
      )
    }
    const own: Known = { current }
    known.set(tag, own)
    return own
  }

  return {
    role: 'worker',
    ...lifecycle.running,
    engine,
    definitionOf: (name, version) => known.get(`${name}@${version}`)?.current(),
    define(current) {
      const { name } = current()
      claimName(node, name, 'saga')
      const own = add(current)
      // For a definition after the node's start. Its steps are added in the same tick, before this task runs.
      if (started) node.runtime.tasks.spawn('saga-defined-late', () => work(name))
      return {
        isComplete: () => own.handle !== undefined,
        async begin(input, options) {
          if (own.handle !== undefined) return own.handle.begin(input, options)
          // Copied now, since the caller may change it while the engine opens.
          const { inputValues } = newest(name)
          const copy = inputValues.decode(inputValues.encode(input))
          await work(name)
          const { handle } = own as Known
          if (handle === undefined) throw new Error('unreachable: the name was completed')
          return handle.begin(copy, options)
        },
      }
    },
    async start() {
      started = true
      await work()
    },
  }
}
