/**
 * The network of a run: messages take 14 to 24 ms, keep their order on a link, and are lost in the middle of a cut one.
 */
import type { Outgoing } from '../../../core/protocols/machine.ts'
import type { Draws } from '../../../testing/simulator/seeded-random.ts'
import type { MessageStyle } from './appearance.ts'
import { type Flight, linkOf } from './scene.ts'

const latencyMsMin = 14
export const latencyMsMax = 24

export interface Packet {
  readonly flight: Flight
  readonly message: unknown
}

export class Network {
  /** All that were ever sent, in that order. */
  readonly flights: Flight[] = []
  readonly #draws: Draws
  #packets: Packet[] = []

  constructor(draws: Draws) {
    this.#draws = draws
  }

  send(
    sentMs: number,
    from: string,
    { to, message }: Outgoing<unknown>,
    shape: MessageStyle,
  ): void {
    const latencyMs =
      from === to ? 1 : latencyMsMin + this.#draws.below(latencyMsMax - latencyMsMin + 1)
    const ahead = this.#packets.findLast(({ flight }) => flight.from === from && flight.to === to)
    const dueMs = Math.max(sentMs + latencyMs, ahead?.flight.dueMs ?? 0)
    const flight = { ...shape, from, to, sentMs, dueMs }
    if (from !== to) this.flights.push(flight)
    this.#packets.push({ flight, message })
  }

  /** Must be called for every millisecond. */
  arrivals(nowMs: number, cuts: readonly string[]): readonly Packet[] {
    const arrived: Packet[] = []
    this.#packets = this.#packets.filter((packet) => {
      const { from, to, sentMs, dueMs } = packet.flight
      if (nowMs === (sentMs + dueMs) >> 1 && cuts.includes(linkOf(from, to)))
        packet.flight.lostMs = nowMs
      else if (nowMs === dueMs) arrived.push(packet)
      else return true
      return false
    })
    return arrived
  }
}
