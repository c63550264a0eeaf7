/**
 * The lines that Spark's `transform` passes to and from the tasks of a map-reduce. Fields are separated by tabs, and no field holds
 * a tab or a line break. The first letter of a line says what it is.
 *
 * | line | fields | written by |
 * | --- | --- | --- |
 * | `k` | key, position, a list of values | map |
 * | `k` | key, a result | reduce |
 * | `m` | the number of a map task, position, `MapSummary` | map; reduce passes it on without the position |
 * | `r` | nothing, `ReduceSummary` | reduce, as its last line |
 */
import type { Input } from '../input/input.ts'
import type { SplitCounts } from '../input/input-counts.ts'
import type { FileRange } from '../input/pages.ts'
import type { Failure } from '../tasks/task-table.ts'

/** The argument of both tasks. */
export interface TaskSetup {
  readonly phase: 'map' | 'reduce'
  /** As the client knows it. */
  readonly moduleUrl: string
  /** Which of the module's exports the job uses, beside `map` and `reduce`. */
  readonly uses: readonly OptionalExport[]
  /** Relative paths of input files start here. */
  readonly directory: string
}

/** What a map task reads. Its line of input is only its number. */
export interface MapInput {
  readonly input: Input
  readonly ranges: readonly FileRange[]
}

export type OptionalExport = 'combine' | 'schema' | 'from'

/** `entries` counts `k` lines, so that a task whose output was cut short cannot go unnoticed. */
export type MapSummary =
  { readonly counts: SplitCounts; readonly entries: number } | { readonly failure: Failure }

export type ReduceSummary =
  { readonly entries: number; readonly results: number } | { readonly failure: Failure }

/** Encodes a key as ASCII, so that Spark's byte order equals JavaScript's order by UTF-16 code units. */
export function encodeKey(key: string): string {
  return key.replace(/[^!-}]/g, (unit) => {
    const code = unit.charCodeAt(0)
    return (code <= 32 ? ' ' : '~') + code.toString(16).padStart(4, '0')
  })
}

export const decodeKey = (sortable: string): string =>
  sortable.replace(/[ ~](.{4})/g, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)))

/** Sorts in the order of the input. */
export const encodePosition = (split: number, entry: number): string =>
  split.toString(36).padStart(4, '0') + entry.toString(36).padStart(8, '0')
