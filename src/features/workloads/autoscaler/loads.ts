/**
 * A load converts a measurement into a replica count. The count is absolute, so a stuck measurement cannot cause unbounded
 * growth.
 */

import {
  requireFunction,
  requireNumber,
  requireObject,
  requireText,
} from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { ScalingMetric } from '../workload/kubernetes/metrics.ts'
import type { ReplicaReport } from '../workload/records.ts'

export interface Load {
  readonly load: string
}

export interface WorkloadState {
  readonly nowMs: number
  readonly wanted: number
  /** The report of each placed replica, including draining ones, or `undefined` if it is stale. */
  readonly copies: readonly (ReplicaReport | undefined)[]
  /** `needs.cpu` of the workload. */
  readonly cpu: number
}

export interface ReplicaNeed {
  /** May be fractional. */
  readonly copies: number
  readonly reason: string
}

/** Resolves with `undefined` if there is no measurement. */
export type Meter = (situation: WorkloadState) => Promise<ReplicaNeed | undefined>

export interface MeasuredLoad extends Load {
  /** Whether the load is measured on the replicas, in which case it cannot scale up from zero. */
  readonly isOfCopies: boolean
  /** The equivalent metric for the export to Kubernetes. */
  readonly metric: ScalingMetric
  /** Creates a meter, which may keep state between rounds. */
  meter(): Meter
}

const cpuNames = optionNames<{ share: number }>({ share: true })

const customNames = optionNames<CustomLoadOptions>({ read: true, perCopy: true })

/**
 * A load that scales a workload by CPU utilization. Measured on Linux only.
 * @param options `share` is the part of `needs.cpu` that a ready replica should use, 0.01 to 10.
 */
export function cpuLoad(options: { readonly share: number }): Load {
  requireObject('options of cpuLoad', options, ['share'])
  const { share } = options
  requireNumber('share of cpuLoad', share, 0.01, 10)
  const meter: Meter = async ({ copies, wanted, cpu }) => {
    const used = copies.flatMap((copy) => (copy?.state === 'ready' ? (copy.cpu ?? []) : []))
    if (used.length === 0 && wanted > 0) return undefined
    const cores = used.reduce((sum, usage) => sum + usage, 0)
    const measured = cores / (cpu * share)
    // An unmeasured replica counts as idle when scaling up, and as busy when scaling down.
    const cautious = Math.min(wanted, measured + copies.length - used.length)
    return {
      copies: Math.max(measured, cautious),
      reason: `the copies use ${cores.toFixed(2)} cpu`,
    }
  }
  const metric: ScalingMetric = { kind: 'cpu', share }
  const load: MeasuredLoad = { load: 'cpu', isOfCopies: true, metric, meter: () => meter }
  requireKnownOptions('cpuLoad()', options, cpuNames)
  return load
}

export interface CustomLoadOptions {
  /** Returns the total over all replicas, such as requests per second, or `undefined` if it is unknown or stale. */
  readonly read: () => number | undefined | Promise<number | undefined>
  /** How much of the total one replica should handle. Range: 0.001 to 1e12. */
  readonly perCopy: number
}

/**
 * A load that scales a workload by a total of your own, such as requests per second.
 * @param name 1 to 100 characters. `toKubernetes()` uses it as the name of an external metric.
 */
export function customLoad(name: string, options: CustomLoadOptions): Load {
  requireText('name of the load', name, 100)
  requireObject(`options of the load "${name}"`, options, ['read', 'perCopy'])
  const { read, perCopy } = options
  requireFunction(`read of the load "${name}"`, read)
  requireNumber(`perCopy of the load "${name}"`, perCopy, 0.001, 1e12)
  const meter: Meter = async () => {
    const value = await read()
    if (value === undefined) return undefined
    requireNumber(`the load "${name}"`, value, 0, Number.MAX_SAFE_INTEGER)
    return { copies: value / perCopy, reason: `${name} is ${Number(value.toFixed(2))}` }
  }
  const metric: ScalingMetric = { kind: 'custom', name, perCopy }
  const load: MeasuredLoad = { load: name, isOfCopies: false, metric, meter: () => meter }
  requireKnownOptions('customLoad()', options, customNames)
  return load
}
