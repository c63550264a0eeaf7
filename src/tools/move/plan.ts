/**
 * Decides from the marks of both sides whether a command begins a move, continues one, or has nothing to do. `run.ts` describes
 * the states of a mark. Both sides of one move have its id.
 */

import { CapabilityMissingError, ConfigurationError } from '../../core/errors/errors.ts'
import { isRecordPort, type RecordPort } from '../../core/ports/record-ports.ts'
import {
  type MovablePort,
  type MoveMark,
  markOf,
  movablePorts,
} from '../../core/ports/transfer/move-mark.ts'
import type { Store, TargetMark } from './store.ts'

export type Plan =
  | { readonly step: 'begin'; readonly ports: readonly MovablePort[] }
  /** `finish`: only the source's last mark is missing. */
  | {
      readonly step: 'continue' | 'finish'
      readonly ports: readonly MovablePort[]
      readonly id: string
    }
  | { readonly step: 'none'; readonly ports: readonly MovablePort[] }

export interface PlanInput {
  readonly namespace: string
  readonly source: Store
  readonly target: Store
  readonly sourceMark: MoveMark
  readonly targetMark: TargetMark
  readonly ports: readonly MovablePort[] | undefined
  /** The ports that move with `records`. */
  readonly followers: readonly RecordPort[]
  readonly replace: boolean
}

export const portsIn = (mark: MoveMark, state: string): readonly MovablePort[] =>
  movablePorts.filter((port) => mark.ports[port]?.state === state)

/** @throws {ConfigurationError | CapabilityMissingError} */
export function planMove(input: PlanInput): Plan {
  const { namespace, source, target, sourceMark, targetMark, replace } = input
  const wanted = wantedPorts(input)
  const peerOf = (mark: MoveMark, port: MovablePort): string => markOf(mark, port)?.peer ?? ''
  const hasArrived = (port: MovablePort): boolean =>
    markOf(targetMark, port)?.state === 'arrived' &&
    markOf(targetMark, port)?.id === markOf(sourceMark, port)?.id

  const [incomplete] = portsIn(sourceMark, 'arriving')
  if (incomplete) {
    throw new ConfigurationError(
      `${source.title} is itself the target of an unfinished move from ${peerOf(sourceMark, incomplete)}; finish that first`,
    )
  }
  const leaving = portsIn(sourceMark, 'leaving')
  if (leaving[0] !== undefined) {
    const id = sourceMark.ports[leaving[0]]?.id ?? ''
    // A command that names ports must name all that are leaving, and no others that have yet to move.
    const namesAll = input.ports === undefined || leaving.every((port) => wanted.includes(port))
    const namesNoOthers =
      input.ports?.every((port) => leaving.includes(port) || hasArrived(port)) ?? true
    const isSameMove = namesAll && namesNoOthers
    if (isSameMove && leaving.every(hasArrived)) return { step: 'finish', ports: leaving, id }
    if (isSameMove && targetMark.run?.id === id) return { step: 'continue', ports: leaving, id }
    throw new ConfigurationError(
      `another move of "${namespace}" (${leaving.join(', ')}) from ${source.place} to ${peerOf(sourceMark, leaving[0])} is ` +
        'running or unfinished; let that command finish, or give it up with --unlock',
    )
  }

  const left = wanted.filter((port) => markOf(sourceMark, port)?.state === 'left')
  const ports = wanted.filter((port) => !left.includes(port))
  const elsewhere = left.find((port) => !hasArrived(port))
  // A move of all ports skips those that went to another store, as long as it has data left to move.
  if (elsewhere && (input.ports !== undefined || hasNoDataPorts(ports))) {
    const peer = peerOf(sourceMark, elsewhere)
    const advice =
      peer === target.place
        ? 'the target no longer has that copy. If it is lost, run --unlock and move again: work that was done since will be done again'
        : 'move them on from there, or use the old copy again with --unlock'
    throw new ConfigurationError(
      `the ${elsewhere} of "${namespace}" were already moved from ${source.place} to ${peer}; ${advice}`,
    )
  }
  if (ports.length === 0) return { step: 'none', ports: left }

  const arriving = portsIn(targetMark, 'arriving')
  const [departing] = portsIn(targetMark, 'leaving')
  if (departing) {
    throw new ConfigurationError(
      `${target.title} is itself the source of an unfinished move to ${peerOf(targetMark, departing)}; finish that, or give it up with --unlock`,
    )
  }
  const replacesArriving = replace && arriving.every((port) => ports.includes(port))
  if (arriving[0] !== undefined && !replacesArriving) {
    if (targetMark.ports[arriving[0]]?.id === sourceMark.ports[arriving[0]]?.id) {
      throw new ConfigurationError(
        `${target.title} holds the incomplete copy of a move that was given up (${arriving.join(', ')}); to delete it and begin again, add --replace`,
      )
    }
    throw new ConfigurationError(
      `${target.title} holds another move of "${namespace}" (${arriving.join(', ')}), from ${peerOf(targetMark, arriving[0])}, ` +
        'which is running or unfinished; let that command finish, or delete its data with --replace',
    )
  }
  return { step: 'begin', ports }
}

const hasNoDataPorts = (ports: readonly MovablePort[]): boolean =>
  ports.every((port) => port === 'leases' || port === 'registry' || port === 'rates')

function wantedPorts(input: PlanInput): readonly MovablePort[] {
  const { source, target, sourceMark, targetMark, ports, followers } = input
  const findLacking = (port: MovablePort): Store | undefined =>
    [source, target].find(
      ({ driver }) => !Object.hasOwn(driver.offers, isRecordPort(port) ? 'records' : port),
    )
  for (const port of ports ?? []) {
    const store = findLacking(port)
    if (store) throw new CapabilityMissingError(`${store.title} does not offer the port ${port}`)
  }
  const isWanted = (port: MovablePort): boolean => ports?.includes(port) ?? !findLacking(port)
  return movablePorts.filter((port) => {
    if (!isRecordPort(port)) return isWanted(port)
    // Without a mark of its own, that of `records` speaks for it.
    const hasOwnMark = port in sourceMark.ports || port in targetMark.ports
    return ports?.includes(port) || (hasOwnMark && isWanted('records') && followers.includes(port))
  })
}
