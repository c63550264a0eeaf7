/**
 * Lets the polls of many names share a round trip. Each poller keeps its own timer, but aligns it to the clock, and a
 * batcher collects the polls that then begin together. Each process has its own monotonic clock, so processes stay out of step.
 */
import { untilNextPollMs } from '../../options/slow-poll.ts'
import type { Timers } from '../../runtime/clock.ts'
import { createBatcher, type SendBatch } from './batcher.ts'

/** Each divides the one before it, so a rare poll always coincides with the frequent ones. */
const alignmentsMs = [1_000, 500, 250, 50]
/** Timers for the same time fire up to a millisecond early or late. */
const windowMs = 3

/** Shortens the delay before a poll, so that it ends together with others. */
export function alignedDelayMs(nowMs: number, delayMs: number): number {
  const alignmentMs = alignmentsMs.find((candidateMs) => candidateMs <= delayMs)
  if (alignmentMs === undefined) return delayMs
  return Math.ceil(delayMs - alignmentMs + untilNextPollMs(nowMs + delayMs, alignmentMs))
}

export function createPollBatcher<Request, Response>(
  timers: Timers,
  send: SendBatch<Request, Response>,
  sizeMax: number = 10_000,
): (request: Request) => Promise<Response> {
  return createBatcher({
    defer: (flush) => void timers.schedule(windowMs, flush),
    sizeMax,
    inFlightMax: Number.POSITIVE_INFINITY,
    send,
  })
}
