/**
 * `holdfast move --unlock`.
 */

import { ConfigurationError, StoreBusyError } from '../../core/errors/errors.ts'
import { isRecordPort, placementSpace } from '../../core/ports/record-ports.ts'
import {
  type MovablePort,
  type MoveMark,
  markOf,
  movablePorts,
  type PortMark,
  parseMark,
} from '../../core/ports/transfer/move-mark.ts'
import type { MoveOptions } from './context.ts'
import { portsIn } from './plan.ts'
import { findPlacedPorts } from './record-ports.ts'
import { openStore } from './store.ts'

/** Lets nodes work on the source of a move again. @returns the ports that were locked, and where they went. */
export async function unlockSource(
  options: Pick<MoveOptions, 'runtime' | 'namespace' | 'from' | 'ports'>,
): Promise<readonly (PortMark & { readonly port: MovablePort })[]> {
  const source = await openStore('the source', options.from, options)
  try {
    const text = await source.readMark()
    const mark = parseMark(text)
    const [incomplete] = portsIn(mark, 'arriving')
    if (incomplete) {
      throw new ConfigurationError(
        `${source.title} is the target of an unfinished move from ${mark.ports[incomplete]?.peer}, and its data is incomplete; finish that move, or unlock its source`,
      )
    }
    // An unfinished move is given up as a whole.
    const locked = [...portsIn(mark, 'leaving'), ...findLeftPorts(mark, options.ports)]
    const placed = (await findPlacedPorts(source)).filter(
      (port) => locked.includes(port) || options.ports?.includes(port),
    )
    if (locked.length === 0 && placed.length === 0) return []
    await source.prepare([])
    for (const port of placed) await source.clearSpace(placementSpace(port))
    const neverMoved = placed
      .filter((port) => !locked.includes(port))
      .map((port) => ({ port, state: 'left', id: '', peer: 'the other engine' }) as const)
    if (locked.length === 0) return neverMoved
    const opened = locked.map((port) => [port, { ...markOf(mark, port), state: 'open' }])
    const next = JSON.stringify({
      ...mark,
      ports: { ...mark.ports, ...Object.fromEntries(opened) },
    })
    if (!(await source.swapMark(text, next))) {
      throw new StoreBusyError(`a "holdfast move" has just changed ${source.title}; run this again`)
    }
    return [...locked.map((port) => ({ ...(markOf(mark, port) as PortMark), port })), ...neverMoved]
  } finally {
    await source.close()
  }
}

function findLeftPorts(mark: MoveMark, named: MoveOptions['ports']): readonly MovablePort[] {
  if (named === undefined) return portsIn(mark, 'left')
  const movedWithRecords = (port: MovablePort): boolean =>
    isRecordPort(port) && mark.ports[port]?.id === mark.ports.records?.id
  return movablePorts
    .filter((port) => markOf(mark, port)?.state === 'left')
    .filter((port) => named.includes(port) || (named.includes('records') && movedWithRecords(port)))
}
