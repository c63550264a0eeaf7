/**
 * The reduce task: merges one partition of all map outputs, and reduces each key. `reduce` is synchronous, so the values of
 * one key are in memory. They are held as text, and parsed while it iterates.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import { BlockLostError } from './block-store.ts'
import type { MapOutput } from './map-task.ts'
import {
  compactRuns,
  type Entry,
  fanInMax,
  mergeRuns,
  type SortedRun,
  type TaskContext,
} from './sorted-runs.ts'
import { parseValue, stringifyValue } from './value-text.ts'
import { callFold, type UserFunctions } from './values.ts'

export interface ReduceWork {
  readonly partition: number
  /** How many map tasks there are. */
  readonly maps: number
}

/** The results, or the map tasks that must run again. */
export type ReduceOutput = { readonly run: SortedRun } | { readonly lost: readonly number[] }

const valuesLengthMax = 2 ** 26
const combineEvery = 16

export async function runReduceTask(
  context: TaskContext,
  { partition, maps }: ReduceWork,
): Promise<ReduceOutput> {
  const { attempt, blocks, functions, write } = context
  const runsByMap: (readonly SortedRun[])[] = []
  for await (const { runs } of attempt.outputsOf<MapOutput>('map', maps))
    runsByMap.push(runs[partition] ?? [])
  try {
    const runs = await compactRuns(context, runsByMap.flat(), fanInMax)
    return { run: await write(reduceEntries(functions, mergeRuns(blocks, runs))) }
  } catch (error) {
    if (!(error instanceof BlockLostError)) throw error
    // Blocks are rarely lost alone, so all are checked before any map runs again.
    const lost: number[] = []
    for (const [index, runs] of runsByMap.entries())
      if (await isLost(context, runs)) lost.push(index)
    return { lost }
  }
}

async function isLost(
  { attempt, blocks }: TaskContext,
  runs: readonly SortedRun[],
): Promise<boolean> {
  try {
    for await (const _ of mergeRuns(blocks, runs)) await attempt.pause()
    return false
  } catch (error) {
    if (error instanceof BlockLostError) return true
    throw error
  }
}

/** Each batch is computed while it is read, and must be read to its end before the next. */
export async function* reduceEntries(
  functions: UserFunctions,
  batches: AsyncIterable<readonly Entry[]>,
): AsyncGenerator<Iterable<Entry>> {
  let key = ''
  let lists: string[] = []
  let length = 0

  function fold(name: 'combine' | 'reduce'): string {
    const values = valuesOf(lists, length)
    lists = []
    length = 0
    return stringifyValue(callFold(functions, name, key, values))
  }

  function hold(json: string): void {
    lists.push(json)
    length += json.length
    if (length <= valuesLengthMax) return
    throw new InvalidArgumentError(
      `the values of the key ${shownValue(key)} have more than 64 MiB; expected a combine that makes them smaller, or more keys`,
    )
  }

  function* reduceBatch(entries: readonly Entry[]): Generator<Entry> {
    for (const entry of entries) {
      if (entry.key !== key && lists.length > 0) yield { key, json: fold('reduce') }
      key = entry.key
      if (functions.combine && lists.length === combineEvery) hold(`[${fold('combine')}]`)
      hold(entry.json)
    }
  }

  for await (const entries of batches) yield reduceBatch(entries)
  if (lists.length > 0) yield [{ key, json: fold('reduce') }]
}

/** Never returns an array, even for few values, because code that relied on one would fail only on large inputs. */
function valuesOf(lists: readonly string[], length: number): Iterable<unknown> {
  const parseEagerly = () =>
    parseValue<unknown[]>(`[${lists.map((list) => list.slice(1, -1))}]`).values()
  return { [Symbol.iterator]: length < 2 ** 20 ? parseEagerly : () => parseLazily(lists) }
}

function* parseLazily(lists: readonly string[]): Generator<unknown> {
  for (const list of lists) yield* parseValue<unknown[]>(list)
}
