/**
 * The heap limit for long-lived objects. V8 reports only a total that includes the young generation, which is most of a small
 * heap, so the flag counts where it is set.
 */
import process from 'node:process'
import { getHeapStatistics } from 'node:v8'

export function heapLimitBytes(): number {
  const { NODE_OPTIONS: fromEnvironment = '' } = process.env
  const flags = [fromEnvironment, ...process.execArgv].join(' ')
  const mebibytes = [...flags.matchAll(/--max[-_]old[-_]space[-_]size=(\d+)/g)].at(-1)?.[1]
  const flagBytes = Number(mebibytes) * 1_048_576 || Number.POSITIVE_INFINITY
  return Math.min(flagBytes, getHeapStatistics().heap_size_limit)
}
