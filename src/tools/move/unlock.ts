/**
 * `holdfast move --unlock`.
 */
import { ConfigurationError, StoreBusyError } from '../../core/errors/errors.ts'
import { type MovablePort, type PortMark, parseMark } from '../../core/ports/transfer/move-mark.ts'
import type { MoveOptions } from './context.ts'
import { portsIn } from './plan.ts'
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
    const left = portsIn(mark, 'left').filter((port) => options.ports?.includes(port) ?? true)
    const locked = [...portsIn(mark, 'leaving'), ...left]
    if (locked.length === 0) return []
    const opened = locked.map((port) => [port, { ...mark.ports[port], state: 'open' }])
    await source.prepare([])
    const next = JSON.stringify({
      ...mark,
      ports: { ...mark.ports, ...Object.fromEntries(opened) },
    })
    if (!(await source.swapMark(text, next))) {
      throw new StoreBusyError(`a "holdfast move" has just changed ${source.title}; run this again`)
    }
    return locked.map((port) => ({ ...(mark.ports[port] as PortMark), port }))
  } finally {
    await source.close()
  }
}
