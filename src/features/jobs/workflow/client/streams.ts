/**
 * `stream`: reads the values that a run has emitted. All streams of a run share its output, and a cursor is a position in that.
 */
import { InvalidArgumentError, OutcomeUnknownError } from '../../../../core/errors/errors.ts'
import { shownValue } from '../../../../core/options/arguments.ts'
import { hasEnded } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { parseMeta } from '../../core/values.ts'
import { readThroughOutage } from '../../core/waiting/retried-reads.ts'
import type { StreamRecord } from '../replay/entries.ts'
import type { StreamItem, StreamOptions } from '../types.ts'

/** A cursor includes the run's creation time and salt, which distinguish it from an earlier run with the same id. */
const cursorPattern = /^([0-9a-z]{1,24})\.(\d{1,15})$/

export async function* readStream(
  client: JobClient,
  id: string,
  name: string,
  options: StreamOptions,
): AsyncIterable<StreamItem<unknown>> {
  const hasStarted = !options.signal?.aborted
  try {
    yield* readItems(client, id, name, options)
  } catch (error) {
    if (!hasStarted || !options.signal?.aborted) throw error // an aborted iteration just ends
  }
}

async function* readItems(
  client: JobClient,
  id: string,
  name: string,
  { after, signal }: StreamOptions,
): AsyncIterable<StreamItem<unknown>> {
  const subject = `run "${id}" of ${client.subject}`
  const [, cursorStamp, cursorPosition = 0] =
    (typeof after === 'string' && cursorPattern.exec(after)) || []
  const wrongCursor = (): Error =>
    new InvalidArgumentError(
      `after is ${shownValue(after)}; expected the cursor of a value of ${subject}`,
    )
  if (after !== undefined && after !== null && cursorStamp === undefined) throw wrongCursor()
  let position = Number(cursorPosition)
  let stamp: string | undefined

  async function requireSameRun(storedId: string): Promise<void> {
    const job = await readThroughOutage(client, signal, () => client.getStored(storedId))
    const currentStamp =
      job && `${Math.floor(job.createdAtMs).toString(36)}${parseMeta(job.meta).salt ?? ''}`
    stamp ??= currentStamp
    if (currentStamp === undefined || currentStamp !== stamp)
      throw new OutcomeUnknownError(`${subject} was removed before its stream could be read`)
    if (stamp !== (cursorStamp ?? stamp)) throw wrongCursor()
  }

  for await (const run of client.changes(id, signal && { signal })) {
    if (stamp === undefined) await requireSameRun(run.id)
    for (;;) {
      const page = await readThroughOutage(client, signal, () => client.output(run.id, position))
      if (page.length === 0) break
      // The output is read by id, and another run may have taken that id since the last page.
      await requireSameRun(run.id)
      for (const stored of page) {
        if (signal?.aborted) return
        position += 1
        const {
          name: streamName,
          value,
          ...origin
        } = client.values.decodeEntry(run.id, {
          value: stored,
        }) as StreamRecord
        if (streamName === name) yield { value, cursor: `${stamp}.${position}`, ...origin }
      }
    }
    // An output that was deleted meanwhile looks like one that has been read to its end.
    if (hasEnded(run.status)) await requireSameRun(run.id)
  }
}
