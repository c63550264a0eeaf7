/**
 * A workload is a set of replicas of a program, placed on the machines that run an agent.
 *
 * The plan never reserves more than an agent offers, and the replicas of a crashed agent are rescheduled. With `fence`, a
 * replica exits before its replacement starts. `needs` is not enforced. Work in progress is lost when a machine fails, so
 * deliver it through a queue.
 */

import { InvalidArgumentError, LimitExceededError } from '../../../core/errors/errors.ts'
import { requireInteger, requireNode, shownValue } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running } from '../../../core/ports/node.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { changeRecord } from '../../coordination/barrier/shared-record.ts'
import { kubernetesYaml } from './kubernetes/manifests.ts'
import type { Scaling } from './kubernetes/metrics.ts'
import { type KubernetesOptions, kubernetesSettings } from './kubernetes/options.ts'
import { type Definition, openWorkloadRecords } from './records.ts'
import {
  type HealthCheck,
  limits,
  type ReplicaOptions,
  type Resources,
  requirePattern,
  type Specification,
  toSpecification,
} from './specification.ts'
import { endQuarantine, publishStatus, readStatus, type WorkloadStatus } from './status.ts'

export interface WorkloadOptions extends ReplicaOptions {
  /** The number of replicas. It overrides `scale()` and the autoscaler only when you change it. Range: 0 to 1_000. */
  readonly copies: number
}

/** The agents own the replicas, which keep running when this process stops. All methods are safe to repeat. */
export interface Workload extends Running {
  readonly name: string
  /** Sets the replica count. Resolves when it is stored, not when the replicas run. */
  scale(copies: number): Promise<void>
  /** Reads the current state of the workload and its replicas. */
  status(): Promise<WorkloadStatus>
  /** Starts a rolling update with the same definition, as after new files were deployed. Each call starts a new one. */
  restart(): Promise<void>
  /** Ends the quarantine of the workload's replicas. */
  resume(): Promise<void>
  /** Deletes the definition, and the agents drain its replicas. `scale()` and `restart()` then fail. */
  remove(): Promise<void>
  /**
   * Kubernetes manifests as YAML, with the autoscaler that this process defines for it. Comments at the top say what to do
   * before you apply them.
   *
   * @example
   * const web = workload(node, 'web', { command: ['node', 'web.js'], copies: 2 })
   * console.log(web.toKubernetes({ image: 'shop:1.0.0', podSecurity: 'restricted' }))
   */
  toKubernetes(options?: KubernetesOptions): string
}

/** What the autoscaler shares with its workload. */
export interface WorkloadInternals {
  readonly specification: Specification
  /** The name and settings of the workload's autoscaler. */
  scaling?: (Scaling & { readonly name: string }) | undefined
}

const internals = processWide(
  'workload.internals',
  () => new WeakMap<Workload, WorkloadInternals>(),
)

const workloadNames = optionNames<WorkloadOptions>(
  {
    copies: true,
    command: true,
    needs: true,
    health: true,
    priority: true,
    fence: true,
    drainMs: true,
    steadyMs: true,
  },
  { replicas: 'copies', instances: 'copies', resources: 'needs', minReadySeconds: 'steadyMs' },
)

const needsNames = optionNames<Resources>(
  { cpu: true, memoryMb: true, labels: true },
  { memory: 'memoryMb' },
)

const healthNames = optionNames<HealthCheck>(
  { path: true, everyMs: true, startMs: true },
  { interval: 'everyMs' },
)

/** @throws {InvalidArgumentError} */
export function requireWorkload(subject: string, candidate: Workload): WorkloadInternals {
  const state = internals.get(candidate)
  if (state !== undefined) return state
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(candidate)}; expected what workload() returns`,
  )
}

/**
 * Defines replicas of a program, which agents run on their machines and restart when they exit.
 *
 * `node.start()` stores the definition. If it differs from the stored one, the replicas are replaced one by one.
 * @param name 1 to 50 lower-case letters, digits and inner hyphens.
 *
 * @example
 * const web = workload(node, 'web', { command: ['node', 'web.js'], copies: 2, needs: { cpu: 0.5 } })
 * await web.scale(4)
 */
export function workload(node: HoldfastNode, name: string, options: WorkloadOptions): Workload {
  requireNode(node)
  const expected = '1 to 50 lower-case letters, digits and inner hyphens'
  requirePattern('name of the workload', name, /^[a-z\d]([a-z\d-]{0,48}[a-z\d])?$/, expected)
  const specification = toSpecification(`of the workload "${name}"`, options)
  const subject = `the workload "${name}"`
  checkOptionNames(node, subject, options, workloadNames)
  checkOptionNames(node, `needs of ${subject}`, options.needs, needsNames)
  checkOptionNames(node, `health of ${subject}`, options.health, healthNames)
  requireCopies(name, options.copies)
  publishStatus(node)
  return node.part('workload', name, options, () =>
    createWorkloadPart(node, name, specification, options.copies),
  )
}

function requireCopies(name: string, copies: number): void {
  requireInteger(`copies of the workload "${name}"`, copies, 0, limits.copiesMax)
}

function createWorkloadPart(
  node: HoldfastNode,
  name: string,
  specification: Specification,
  copies: number,
): Workload & Part {
  const { runtime } = node
  const calls = trackCalls(node, `the workload "${name}"`)
  const lifecycle = createLifecycle(`the workload "${name}"`, { drain: calls.drain })
  const shared: WorkloadInternals = { specification }
  const address = { space: 'workload', key: name }
  const newRevision = () => runtime.random.id('workload-revision').slice(0, 16)
  const revision = newRevision()
  const first: Definition = { name, revision, specification, defined: copies, wanted: copies }
  let wasStored = false

  function openRecords() {
    lifecycle.stopping.throwIfAborted()
    return node.port('records')
  }

  async function change(next: (before: Definition) => Definition): Promise<void> {
    const store = await openRecords()
    const { length } = await openWorkloadRecords(store).list('workload')
    await changeRecord<Definition>(runtime, store, address, (before) => {
      if (before === undefined && wasStored) {
        throw new InvalidArgumentError(
          `the workload "${name}" was removed; to define it again, start a node with workload()`,
        )
      }
      if (before === undefined && length >= limits.workloadsMax) {
        throw new LimitExceededError(
          `the workload "${name}" is one more than ${limits.workloadsMax}; remove() another`,
        )
      }
      const value = next(before ?? first)
      return isSame(value, before) ? undefined : { value, wakes: true }
    })
    wasStored = true
  }

  const part: Workload & Part = {
    name,
    ...lifecycle.running,
    start() {
      wasStored = false
      return change((before) => ({
        ...(before.defined === copies ? before : first),
        revision: isSame(before.specification, specification) ? before.revision : revision,
        specification,
      }))
    },
    async scale(wanted) {
      requireCopies(name, wanted)
      await calls.run(() =>
        change((before) => ({ ...before, wanted, scaled: 'scale() was called' })),
      )
    },
    async status() {
      await openRecords()
      return (await readStatus(node, name)).workloads[0] as WorkloadStatus
    },
    async restart() {
      const next = newRevision()
      await calls.run(() => change((before) => ({ ...before, revision: next })))
    },
    async resume() {
      await openRecords()
      await calls.run(() => endQuarantine(node, name))
    },
    async remove() {
      await calls.run(async () =>
        changeRecord(
          runtime,
          await openRecords(),
          address,
          (value) => value && { value, expiresInMs: 0, wakes: true },
        ),
      )
      wasStored = true
    },
    toKubernetes(options) {
      return kubernetesYaml({ name, copies, ...shared, ...kubernetesSettings(node, name, options) })
    },
  }
  internals.set(part, shared)
  return part
}

const isSame = (one: unknown, other: unknown) => JSON.stringify(one) === JSON.stringify(other)
