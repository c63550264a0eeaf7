/**
 * Names of queues in RabbitMQ. Those of users are `shop:orders`; what Holdfast keeps beside them begins with a colon,
 * which no namespace does.
 */
import { createHash } from 'node:crypto'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'

export interface QueueNames {
  readonly ready: string
  readonly dead: string
  readonly settings: string
  /** The delay queue for a step. See `waitStepMs`. */
  waiting(stepMs: number): string
}

/** AMQP writes the length of a name into one byte. */
const bytesMax = 255
const escapes: Readonly<Record<string, string>> = { ':': '%3A', '%': '%25' }

/**
 * @param target the existing queue or exchange that delayed messages go to. A delay queue cannot change its target, so
 * each target has its own.
 * @throws {InvalidArgumentError} the longest of them would be too long.
 */
export function queueNames(namespace: string, queue: string, target?: string): QueueNames {
  const ready = `${namespace.replace(/[:%]/g, (sign) => escapes[sign] ?? sign)}:${queue}`
  const kind = target === undefined ? 'wait' : `delay:${digestOf(target)}`
  const waiting = (stepMs: number): string => `:${kind}:${stepMs}:${ready}`
  const excessBytes = new TextEncoder().encode(waiting(waitMsMax)).length - bytesMax
  if (excessBytes > 0) {
    throw new InvalidArgumentError(
      `the name of queue "${queue}" is ${excessBytes} bytes too long for RabbitMQ, which has ${bytesMax} for namespace, name and what is added`,
      { details: { queue, tooMany: excessBytes } },
    )
  }
  return { ready, dead: `${ready}.dead`, settings: `:settings:${ready}`, waiting }
}

const digestOf = (text: string): number =>
  createHash('sha256').update(text).digest().readUInt32BE(0)

/** The longest time to live that RabbitMQ takes: 49 days. */
export const waitMsMax = 4_294_967_295

/**
 * Rounds a delay down to a step, of which there are two for each doubling. RabbitMQ expires only the head of a queue, so each
 * step has its own queue. A message behind a longer delay is late by at most half of its own.
 */
export function waitStepMs(delayMs: number): number {
  const power = 2 ** Math.floor(Math.log2(Math.max(delayMs, stepMsMin)))
  return delayMs >= power * 1.5 ? power * 1.5 : power
}
const stepMsMin = 64
/** The maximum lateness of a message, as a fraction of its delay. */
export const waitRounding = 0.5
