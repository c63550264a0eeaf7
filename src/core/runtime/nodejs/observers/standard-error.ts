/**
 * The default observer of a node. It writes warnings and errors to standard error, and summarizes repeated ones.
 */
import { Console } from 'node:console'
import { eventLines, intervalMs } from '../../../observability/event-lines.ts'
import type { Fields, Observer } from '../../../observability/observer.ts'

export type EventWriter = Pick<Observer, 'event'>

/** One for the process, so that ten nodes do not write ten times as much. */
let shared: EventWriter | undefined

/** Returns the default observer, which writes log lines to standard error. All nodes of a process share it. */
export function standardErrorEvents(): EventWriter {
  shared ??= eventWriter(process.stderr)
  return shared
}

export function eventWriter(stream: NodeJS.WritableStream): EventWriter {
  const lines = eventLines(Date.now)
  // Unlike the raw stream, a console survives a closed pipe.
  const output = new Console({ stdout: stream, stderr: stream, ignoreErrors: true })
  let timer: NodeJS.Timeout | undefined

  function flushSummaries(): void {
    clearTimeout(timer)
    timer = undefined
    process.off('exit', flushSummaries)
    for (const line of lines.takeSummaries()) output.error(line)
  }

  return {
    event(name: string, fields?: Fields) {
      const line = lines.line(name, fields)
      if (timer === undefined && lines.hasEvents()) {
        timer = setTimeout(flushSummaries, intervalMs).unref()
        process.once('exit', flushSummaries)
      }
      if (line !== undefined) output.error(line)
    },
  }
}
