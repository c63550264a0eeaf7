/**
 * A circuit breaker for each server of a cache's store. One failure opens it, and then one call a second probes the server.
 * While all are closed, no call has to find the server of its key.
 */
import type { Clock } from '../../../core/runtime/clock.ts'

export type CircuitState = 'closed' | 'open' | 'half-open'

/** Returns the server that a call goes to now. */
export type Route = () => string

export interface Circuits {
  areClosed(): boolean
  stateOf(server: string): CircuitState
  /** Returns the error for a call that must not be sent. With `isProbe`, an admitted call keeps the next ones out. */
  refusal(route: Route, isProbe: boolean): Error | undefined
  /** @returns whether the circuit was closed. */
  open(route: Route, error: Error): boolean
  /** @returns the servers whose circuits were open. */
  close(route: Route): readonly string[]
}

interface OpenCircuit {
  readonly route: Route
  readonly error: Error
  retryAtMs: number
  isProbing: boolean
}

const pauseMs = 1_000

export function createCircuits(clock: Clock): Circuits {
  const circuits = new Map<string, OpenCircuit>()
  return {
    areClosed: () => circuits.size === 0,
    stateOf(server) {
      const circuit = circuits.get(server)
      if (!circuit) return 'closed'
      return circuit.isProbing || clock.monotonicMs() >= circuit.retryAtMs ? 'half-open' : 'open'
    },
    refusal(route, isProbe) {
      const circuit = circuits.size > 0 && circuits.get(route())
      if (!circuit) return undefined
      const nowMs = clock.monotonicMs()
      if (nowMs < circuit.retryAtMs) return circuit.error
      if (isProbe) {
        circuit.retryAtMs = nowMs + pauseMs
        circuit.isProbing = true
      }
      return undefined
    },
    open(route, error) {
      const server = route()
      const wasClosed = !circuits.has(server)
      const retryAtMs = clock.monotonicMs() + pauseMs
      circuits.set(server, { route, error, retryAtMs, isProbing: false })
      return wasClosed
    },
    close(route) {
      const answering = route()
      const closed: string[] = []
      for (const [server, circuit] of circuits) {
        // After a failover, another server answers for the one that failed.
        if (server !== answering && circuit.route() !== answering) continue
        circuits.delete(server)
        closed.push(server)
      }
      return closed
    },
  }
}
