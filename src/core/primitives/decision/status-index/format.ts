/**
 * The status index lets operators list decisions by status and time; their own records are ordered only by key.
 *
 * One record holds the decisions of one kind that reached one status within one second in one process. Its key is
 * `KIND STATUS/SECOND/WRITER`, with the second counted down so that the newest comes first. The index is a hint: entries
 * are never updated, and a crash loses those of the last seconds. Readers check each entry against its decision.
 */
export const indexSpace: string = 'decision-index'

/** Where a decision appears in an operator's lists. It must follow from the stored decision alone. */
export interface Listing {
  readonly status: string
  readonly atMs: number
}

/** What a listing is made of. */
export interface Listable<State, Outcome> {
  readonly state: State
  readonly epoch: number
  readonly outcome?: Outcome | undefined
}

/** The value of a record: ids, and their times as milliseconds within the second. */
export interface IndexBatch {
  readonly ids: readonly string[]
  readonly ms: readonly number[]
}

const secondMax = 999_999_999_999

/** @param prefix of the kind, such as `saga/order/`. */
export const seriesOf = (prefix: string, status: string): string => `${prefix}${status}/`

export const secondOf = (atMs: number): number => Math.min(secondMax, Math.floor(atMs / 1_000))

/** Turns a second into its part of a key. */
export const secondKey = (second: number): string => String(secondMax - second).padStart(12, '0')

export const secondOfKey = (key: string, series: string): number =>
  secondMax - Number(key.slice(series.length, series.length + 12))
