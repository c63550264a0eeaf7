/**
 * Processor time of the shop: what an order costs in each of its processes, the one that passes requests on included and
 * the load client left out. Linux only: elsewhere there is nothing to read.
 */
import { existsSync, readFileSync } from 'node:fs'
import type { ShopClient } from './shop-client.ts'

/** Of the kernel's clock, in which processor time is counted. */
const tickMs = 10

/** @returns tells what was used since, for each of so many orders. */
export async function processorUsage(
  client: ShopClient,
): Promise<((orders: number) => readonly string[]) | undefined> {
  type Process = { readonly instance: string; readonly pid: number | null }
  const processes = (await client.read<readonly Process[]>('/api/processes')) ?? []
  const [first] = processes
  if (first?.pid == null || !existsSync(`/proc/${first.pid}/stat`)) return undefined
  const all = [{ instance: 'supervisor', pid: statOf(first.pid).parent }, ...processes]
  const before = all.map(({ pid }) => (pid === null ? 0 : statOf(pid).usedMs))
  return (orders) => {
    const used = all.map(({ pid }, index) =>
      pid === null ? 0 : statOf(pid).usedMs - (before[index] ?? 0),
    )
    const each = (ms: number): string => (ms / Math.max(1, orders)).toFixed(2)
    const shares = all.map(({ instance }, index) => `${instance} ${each(used[index] ?? 0)}`)
    const sum = used.reduce((total, ms) => total + ms, 0)
    return [`processor  ${each(sum)} ms an order: ${shares.join(', ')}`]
  }
}

export function statOf(pid: number): { readonly parent: number; readonly usedMs: number } {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    const usedMs = (Number(fields[11]) + Number(fields[12])) * tickMs
    return { parent: Number(fields[1]), usedMs }
  } catch {
    return { parent: 0, usedMs: 0 } // it has died since
  }
}
