/**
 * The wording that the list of traces and the page of one trace share.
 */
import type { JSX } from 'preact'
import { Icon } from '../parts/icon.tsx'
import { timeParts } from '../parts/quantity.tsx'
import type { Cost } from './assembled-trace.ts'

/** From here on a trace is drawn as slow. */
export const slowMs = 500

/** Many spans take less than a millisecond. */
export const fineTime: typeof timeParts = (ms) =>
  ms < 9.95 ? [ms.toFixed(1), 'ms'] : timeParts(ms)
export const placeOf = ({ instance }: Cost): string => instance ?? 'queues and pauses'
export const shareOf = ({ share }: Cost): string => `${Math.round(100 * share)}\u00a0%`

export function Silent({
  instances,
}: {
  readonly instances: readonly string[]
}): JSX.Element | null {
  if (instances.length === 0) return null
  return (
    <div class="note bad">
      <Icon name="bad" />
      <div>
        <b>No answer from {[...new Set(instances)].join(', ')}.</b> That part is missing here, and
        is asked for again.
      </div>
    </div>
  )
}
