/**
 * What the working process publishes about an aggregation, as the section `aggregations/NAME`.
 */
export interface PublishedAggregation {
  readonly aggregation: string
  readonly from: string
  readonly window: string
  readonly summary: string
  /** ISO 8601; `null` before the first event. */
  readonly watermark: string | null
  /** How far the watermark is behind the clock; `null` before the first event. */
  readonly watermarkAgeMs?: number | null
  /** The number of open windows, or of slices if they slide. */
  readonly open: number
  readonly results: number
  /** Events since the aggregation began, with those that no commit has yet. */
  readonly counted: number
  readonly late: number
  readonly rejected: number
}
