/**
 * A space-time diagram of a run, as text or as an HTML page.
 */

import type { Timeline } from '../world.ts'
import type { Recording } from './recorder.ts'
import { renderTimelinePage } from './timeline-page.ts'
import { renderTimelineText } from './timeline-text.ts'

const linesShown = 40

export function createTimeline(recording: Recording, title: string): Timeline {
  return {
    text: (lines = linesShown) => renderTimelineText(recording, title, lines),
    html: () => renderTimelinePage(recording, title),
  }
}
