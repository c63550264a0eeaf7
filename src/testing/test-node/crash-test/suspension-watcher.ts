/**
 * Finds the points of a graceful deploy: each state in which a workflow run waits. It reads the run when a worker releases it,
 * and before time moves while a worker holds it, because a short wait is spent in the worker.
 */
import type { WorkflowCall, WorkflowView } from '../../../features/jobs/workflow/types.ts'
import { nodeScope } from '../scopes.ts'
import type { RunRef } from '../spans.ts'
import type { TestMachine } from '../test-machine.ts'

type View = WorkflowView<unknown, unknown>

export interface SuspensionOptions {
  find(workflow: string, id: string): Promise<View | undefined>
  onSuspended(point: string): void
  onError(error: unknown): void
}

export class SuspensionWatcher {
  readonly #machine: TestMachine
  readonly #options: SuspensionOptions
  readonly #held = new Set<RunRef>()
  /** The last state in which each run was seen waiting. */
  readonly #states = new Map<string, string>()
  #writesSeen = 0

  constructor(machine: TestMachine, options: SuspensionOptions) {
    this.#machine = machine
    this.#options = options
    machine.pacer.onIdle = () => this.#inspectHeld()
  }

  async aroundRun<Result>(run: RunRef, work: () => Promise<Result>): Promise<Result> {
    this.#held.add(run)
    const result = await work().finally(() => this.#held.delete(run))
    await this.#inspect(run)
    return result
  }

  #inspectHeld(): void {
    const { store, pacer } = this.#machine
    if (this.#held.size === 0 || this.#writesSeen === store.writes) return
    this.#writesSeen = store.writes
    pacer.wake()
    for (const run of this.#held) void this.#inspect(run)
  }

  /** Never rejects. */
  async #inspect({ workflow, id }: RunRef): Promise<void> {
    const { find, onSuspended, onError } = this.#options
    const view = await this.#machine.scopes.run(nodeScope, () => find(workflow, id)).catch(onError)
    if (view?.status !== 'running' && view?.status !== 'compensating') return
    const wait = view.steps.map(describeWait).findLast((text) => text !== undefined)
    const key = JSON.stringify([workflow, id])
    const state = stateKey(view)
    if (wait === undefined || this.#states.get(key) === state) return
    this.#states.set(key, state)
    onSuspended(`while \`${workflow}\` ${wait}`)
  }
}

function describeWait({ kind, name, status, compensation }: WorkflowCall): string | undefined {
  if (compensation?.status === 'waiting') return `waited to retry the compensation of \`${name}\``
  if (status !== (kind === 'child' ? 'running' : 'waiting')) return undefined
  if (kind === 'step') return `waited to retry \`${name}\``
  if (kind === 'exclusive') return `waited for the key \`${name}\``
  if (kind === 'any') return `waited in \`${name}\``
  return kind === 'sleep' ? `slept in \`${name}\`` : `waited for the ${kind} \`${name}\``
}

function stateKey({ createdAtMs, continuations, steps }: View): string {
  const calls = steps.map(({ status, attempts, compensation }) => [
    status,
    attempts,
    compensation?.status,
    compensation?.attempts,
  ])
  return JSON.stringify([createdAtMs, continuations, calls])
}
