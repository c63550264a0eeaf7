/**
 * A host as a part of the node. The part collects the definitions, opens its host when that is first needed, and starts
 * and stops with the node.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { type OpenOnce, openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { type Versioned, Versions } from './versions.ts'

export interface HostedDefinition extends Versioned {
  /** Such as `saga` or `TCC`. */
  readonly protocolName: string
  /** It is registered with the host, so no more steps can be added. */
  isComplete: boolean
}

interface Host<Definition> {
  /** Starts running the transactions of this definition, including those of crashed processes. */
  register(definition: Definition): void
  /** Called for each definition after its registration, once the node has started. */
  start?(definition: Definition): Promise<void>
  close(drainMs: number): Promise<void>
}

export interface HostPart<Definition extends Versioned, Opened> extends Part {
  readonly stopping: AbortSignal
  readonly definitions: Versions<Definition>
  /** @throws {InvalidArgumentError} this version of the name is defined already. */
  define(definition: Definition): void
  readonly open: OpenOnce<Opened>
  /** Freezes all versions of the name, and starts running its transactions in this process. */
  activate(name: string): Promise<Opened>
}

/** @param subject for messages: `the saga engine`. */
export function createHostPart<
  Definition extends HostedDefinition,
  Opened extends Host<Definition>,
>(
  node: HoldfastNode,
  subject: string,
  openHost: (stopping: AbortSignal) => Promise<Opened>,
): HostPart<Definition, Opened> {
  const definitions = new Versions<Definition>()
  const open = openOnce(() => openHost(lifecycle.stopping))
  const lifecycle = createLifecycle(subject, {
    drain: async (drainMs): Promise<void> =>
      (open.current ?? (await open.settled()))?.close(drainMs),
  })
  let isStarted = false

  async function activate(name: string): Promise<Opened> {
    const host = await open()
    for (const definition of definitions.of(name)) {
      if (definition.isComplete) continue
      host.register(definition)
      definition.isComplete = true
    }
    return host
  }

  async function start(definition: Definition): Promise<void> {
    const host = await activate(definition.name)
    await host.start?.(definition)
  }

  return {
    role: 'worker',
    ...lifecycle.running,
    stopping: lifecycle.stopping,
    definitions,
    open,
    activate,
    define(definition) {
      const { name, version } = definition
      const existing = definitions.get(name, version)
      // A singleton node outlives the reload of a module, which defines its transactions again.
      if (existing !== undefined && !node.singleton) {
        throw new InvalidArgumentError(
          `${existing.protocolName} "${name}" is defined already in version ${version}; define it once and import it`,
          { details: { name, version } },
        )
      }
      definitions.set(definition)
      // Its steps are added in the same tick, before this task runs.
      if (isStarted) node.runtime.tasks.spawn('transaction-defined-late', () => start(definition))
    },
    async start() {
      isStarted = true
      await Promise.all(definitions.all().map(start))
    },
  }
}

/**
 * Each family of transactions has its own keys, so under a shared name one id would take effect twice.
 * @throws {InvalidArgumentError} another family has this name.
 */
export function claimName(
  node: HoldfastNode,
  name: string,
  family: 'saga' | 'coordinator' | 'choreography',
): void {
  const stop = async (): Promise<void> => {}
  const { signal } = new AbortController()
  node.part('global transaction', name, { way: family }, () => ({
    signal,
    stop,
    [Symbol.asyncDispose]: stop,
  }))
}
