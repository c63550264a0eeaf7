/**
 * Failure detectors by which the members watch each other: SWIM and phi accrual. The registry only introduces them.
 * Both are weakly consistent: two members can have different lists.
 */

import { ClosedError } from '../../../core/errors/errors.ts'
import { requireInteger, requireNumber, requireOptions } from '../../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Running } from '../../../core/ports/node.ts'
import type { PhiTuning } from '../../../core/protocols/phi-accrual/phi-accrual.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import type { Detector, MemberGroup } from './membership.ts'
import type { PeerDetector } from './types.ts'

const swimNames = optionNames<SwimOptions>({ everyMs: true }, { interval: 'everyMs' })

const phiNames = optionNames<PhiAccrualOptions>(
  {
    everyMs: true,
    threshold: true,
    pauseMs: true,
    samplesMax: true,
    deviationMinMs: true,
    firstIntervalMs: true,
  },
  { interval: 'everyMs' },
)

export interface SwimOptions {
  /**
   * The probe interval, which should be at least five round trips. A crashed member is suspect after about 2 intervals,
   * and removed after about 7 with 10 members, or 17 with 1_000. 20 to 60_000.
   * @defaultValue 1_000
   */
  readonly everyMs?: number
}

export interface PhiAccrualOptions extends PhiTuning {
  /**
   * The heartbeat interval. A crashed member is removed after about 15 intervals. 20 to 60_000.
   * @defaultValue 1_000
   */
  readonly everyMs?: number
}

const loadHost = lazyModule(() => import('./detector-host.ts'))

/**
 * The SWIM failure detector with Lifeguard, for `membership`. Members probe each other over UDP, and the load on each
 * does not grow with the group.
 */
export function swim(options: SwimOptions = {}): Detector {
  requireKnownOptions('swim()', options, swimNames)
  return peerDetector('swim', options)
}

/**
 * The phi accrual failure detector, for `membership`. It adapts to the observed heartbeat intervals. Every member sends
 * to every other, so use it for up to about 100 members.
 */
export function phiAccrual(options: PhiAccrualOptions = {}): Detector {
  const detector = peerDetector('phiAccrual', options)
  const check = (name: keyof PhiTuning, min: number, max: number, require = requireInteger) => {
    if (options[name] !== undefined) require(`${name} of phiAccrual()`, options[name], min, max)
  }
  check('threshold', 1, 100, requireNumber)
  check('pauseMs', 0, 600_000)
  check('samplesMax', 2, 10_000)
  check('deviationMinMs', 1, 60_000)
  check('firstIntervalMs', 1, 600_000)
  requireKnownOptions('phiAccrual()', options, phiNames)
  return { ...options, ...detector }
}

function peerDetector(detector: string, options: SwimOptions): PeerDetector {
  requireOptions(`options of ${detector}()`, options)
  const { everyMs = 1_000 } = options
  requireInteger(`everyMs of ${detector}()`, everyMs, 20, 60_000)
  return { detector, everyMs, group }
}

function group(this: PeerDetector, node: HoldfastNode, name: string): MemberGroup {
  /** With the metadata of each. The latest counts. */
  const joined = new Map<Running, string>()
  const leftError = () => new ClosedError(`${node.runtime.identity.process} has left "${name}"`)
  let hasLeft = false

  const follow = openOnce(async () => (await loadHost()).hostDetector(node, name, this))

  return {
    follow,
    async join(metadata) {
      const text = JSON.stringify(metadata)
      const hosted = await follow()
      await hosted.ready()
      if (hasLeft) throw leftError()
      const { running: member } = createLifecycle(
        `the member ${node.runtime.identity.process} of "${name}"`,
        {
          close() {
            if (joined.delete(member)) hosted.announce([...joined.values()].at(-1) ?? null)
          },
        },
      )
      joined.set(member, text)
      hosted.announce(text)
      return member
    },
    async leave() {
      hasLeft = true
      const hosted = await follow.settled()
      await Promise.all([hosted?.close(), ...[...joined.keys()].map((member) => member.stop())])
    },
  }
}
