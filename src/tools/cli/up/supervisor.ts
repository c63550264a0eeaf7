/**
 * The supervisor starts the instances of a plan, restarts them and tracks their status.
 */
import { resolve } from 'node:path'
import { OutcomeUnknownError, UnavailableError } from '../../../core/errors/errors.ts'
import type { CommandRequest, CommandResult } from '../../../core/observability/publications.ts'
import { subscribers } from '../../../core/runtime/notifier.ts'
import type { DriverNames } from './driver-names.ts'
import type { Sections } from './ipc-messages.ts'
import type { Plan } from './plan.ts'
import { waitUntilReady } from './readiness.ts'
import { Instance, type InstanceOptions, type InstanceStatus } from './supervised-process.ts'

export interface Supervisor {
  /** Starts every instance. */
  start(): void
  statuses(): readonly InstanceStatus[]
  find(instance: string): Instance | undefined
  allReady(): boolean
  /** Resolves when all instances are ready, or are being stopped. Rejects if one keeps failing, or after `timeoutMs`. */
  whenReady(timeoutMs: number | undefined): Promise<void>
  /** Returns the latest snapshots of each instance, and waits at most `timeoutMs` for new ones. */
  snapshots(timeoutMs: number): Promise<Readonly<Record<string, Sections>>>
  /** Runs a command in one instance. */
  ask(instance: string, request: CommandRequest): Promise<CommandResult>
  subscribe(listener: () => void): () => void
  /** Stops the services in reverse order, and the instances of each service concurrently. */
  stop(drainMs: number): Promise<void>
}

export interface SupervisorOptions {
  readonly plan: Plan
  /** Passed to every instance in its environment. */
  readonly drivers: DriverNames
  readonly dataFolder: string
  /** The folder that entries of the plan are relative to. */
  readonly baseFolder: string
  log(line: string): void
  /** Gets each line that an instance writes. */
  readonly output?: InstanceOptions['output']
}

export function createSupervisor(options: SupervisorOptions): Supervisor {
  const { plan, drivers, dataFolder, baseFolder, log } = options
  const changes = subscribers()
  const groups = plan.services.map(({ name: service, entry, instances }) =>
    Array.from(
      { length: instances },
      (_, index) =>
        new Instance({
          service,
          name: `${service}-${index + 1}`,
          entry: resolve(baseFolder, entry),
          drivers,
          dataFolder,
          log,
          output: options.output,
          onChange: changes.notify,
        }),
    ),
  )
  const all = groups.flat()

  const statuses = (): InstanceStatus[] => all.map((instance) => instance.status())
  const find = (name: string) => all.find((instance) => instance.status().instance === name)
  const allReady = (): boolean => statuses().every(({ state }) => state === 'ready')

  return {
    start() {
      for (const instance of all) instance.start()
    },
    statuses,
    allReady,
    subscribe: changes.add,
    find,
    ask: (name, request) => runCommand(find(name), name, request),
    whenReady: (timeoutMs) => waitUntilReady({ statuses, subscribe: changes.add, log, timeoutMs }),
    async snapshots(timeoutMs) {
      const entries = all.map(async (instance) => {
        const sections = await instance.snapshots(timeoutMs)
        return [instance.status().instance, sections] as const
      })
      return Object.fromEntries(await Promise.all(entries))
    },
    async stop(drainMs) {
      // Callers stop before their dependencies, so that no request goes to a stopped service.
      for (const group of [...groups].reverse()) {
        await Promise.all(group.map((instance) => instance.stop(drainMs)))
      }
    },
  }
}

async function runCommand(
  instance: Instance | undefined,
  name: string,
  request: CommandRequest,
): Promise<CommandResult> {
  if (!instance?.status().pid) throw new UnavailableError(`instance "${name}" is not running`)
  const result = await instance.command(request)
  if (result !== undefined) return result
  throw new OutcomeUnknownError(`instance "${name}" did not answer within ${request.timeoutMs} ms`)
}
