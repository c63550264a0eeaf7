/**
 * Carries segments between two kernels in order. Segments stall on a cut link and are retransmitted when it is restored. A
 * sender times out if it stalls for too long, and receives a reset if its peer is dead.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import { hashBytes } from '../seeded-random.ts'
import type { SimulationContext } from '../simulation-context.ts'
import type { Delivery } from './stream-delivery.ts'
import type { Segment, StreamEnd } from './stream-end.ts'

export interface Wire {
  send(from: StreamEnd, to: StreamEnd, segment: Segment): void
  /** Sends a reset to `target`. It is lost if the link is cut. */
  reset(source: StreamEnd, target: StreamEnd): void
}

/** The range of the random timeout after which a stalled sender fails. */
const connectionTimeoutUs = { min: 15_000_000, max: 45_000_000 } as const
const retransmitUs = 1_000_000

export function createWire(
  core: SimulationContext,
  isUp: (host: string) => boolean,
  delivery: Delivery,
): Wire {
  const { scheduler, conditions, environment, recorder } = core
  const { troubled, flush, fail } = delivery

  const isReachable = (source: StreamEnd, target: StreamEnd): boolean =>
    isUp(target.host) && !conditions.isBlocked(source.host, target.host)

  function onWire(from: StreamEnd, delayUs: number, kind: string, run: () => void, digest = 0) {
    scheduler.after(environment, delayUs, kind, run, digest)
    from.lastArrivalUs = scheduler.nowUs() + delayUs
  }

  function send(from: StreamEnd, to: StreamEnd, segment: Segment): void {
    const travelUs = conditions.latencyUs(from.host, to.host, from.draws)
    const delayUs = Math.max(travelUs, from.lastArrivalUs + 1 - scheduler.nowUs())
    const digest = segment === 'end' ? 1 : hashBytes(segment)
    const record = recorder?.message({
      kind: 'stream',
      source: from.owner.name,
      target: to.owner.name,
      sizeBytes: segment === 'end' ? 0 : segment.length,
    })
    from.travelling.push({ segment, record })
    onWire(from, delayUs, from.kind, () => arrive(from, to), digest)
  }

  /** Starts the sender's timeout, unless it is running already. A retransmission ends the stall, and so voids the timeout. */
  function markStalled(from: StreamEnd): void {
    if (from.stall !== 0 || from.over) return
    const stall = ++from.stalls
    from.stall = stall
    troubled.add(from)
    const waitUs =
      connectionTimeoutUs.min + from.draws.below(connectionTimeoutUs.max - connectionTimeoutUs.min)
    scheduler.after(environment, waitUs, 'give up', () => {
      if (from.stall === stall) fail(from, new UnavailableError(`${from.remote} does not answer`))
    })
  }

  function arrive(from: StreamEnd, to: StreamEnd): void {
    const first = from.travelling.shift()
    if (first === undefined) return
    const { segment, record } = first
    if (from.stalled.length > 0 || from.silenced || !isReachable(from, to)) {
      from.stalled.push(segment)
      if (record !== undefined) record.dropped = 'stalled'
      markStalled(from)
      return
    }
    if (to.over || !to.owner.alive) {
      if (record !== undefined) record.dropped = 'no listener'
      reset(to, from)
      return
    }
    recorder?.arrived(record, to.owner.name)
    to.inbox.push(segment)
    flush(to)
    // The data arrived but cannot be acknowledged, so the sender still times out.
    if (!isReachable(to, from)) markStalled(from)
  }

  function reset(source: StreamEnd, target: StreamEnd): void {
    const delayUs = conditions.latencyUs(source.host, target.host, source.draws)
    const info = { kind: 'reset', source: source.owner.name, target: target.owner.name } as const
    const record = recorder?.message({ ...info, sizeBytes: 0 })
    scheduler.after(environment, delayUs, 'reset', () => {
      if (source.silenced || !isReachable(source, target)) {
        if (record !== undefined) record.dropped = 'cut'
        return
      }
      recorder?.arrived(record, target.owner.name)
      fail(target, new UnavailableError(`the connection to ${target.remote} was reset`))
    })
  }

  /** Retransmits the stalled segments of restored links. */
  function retransmit(): void {
    for (const end of [...troubled]) {
      const { peer } = end
      if (peer === undefined || end.silenced) continue
      if (!isReachable(end, peer) || !isReachable(peer, end)) continue
      const waiting = end.stalled
      end.stalled = []
      end.stall = 0
      troubled.delete(end)
      end.lastArrivalUs = scheduler.nowUs() + end.draws.below(retransmitUs)
      // Each arrival takes the first segment, so the stalled ones must go before those that are still in transit.
      const inTransit = end.travelling.splice(0)
      for (const segment of waiting) send(end, peer, segment)
      end.travelling = end.travelling.concat(inTransit)
    }
  }
  conditions.onHealed.add(retransmit)

  return { send, reset }
}
