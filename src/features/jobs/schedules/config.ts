/**
 * The checked definition of a set of schedules.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Target } from '../core/internal-types.ts'
import type { DueTimesLookup } from './stored-schedule.ts'

export interface ScheduleSetConfig {
  readonly node: HoldfastNode
  readonly name: string
  readonly subject: string
  readonly space: string
  readonly target: Target
  readonly missed: 'skip' | 'once' | 'all'
  readonly overlap: 'allow' | 'forbid' | 'replace'
  readonly timesOf: DueTimesLookup
}
