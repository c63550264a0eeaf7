/**
 * Bridge to a logger: each event becomes a call of the method of its level, with the fields and a readable sentence.
 */

import { InvalidArgumentError } from '../errors/errors.ts'
import { type EventLevel, levelOf } from './event-catalogue.ts'
import { eventSentence } from './event-sentence.ts'
import type { Observer } from './observer.ts'
import { sharedOutages } from './shared-outages.ts'

type Log = (fields: object, text: string) => void

/** Any logger with pino's methods. A level without a method goes to `info`. */
export interface LoggerTarget {
  info: Log
  readonly debug?: Log
  readonly warn?: Log
  readonly error?: Log
  /** Skips formatting the message when its level is disabled. */
  isLevelEnabled?(level: string): boolean
}

/**
 * An observer that writes each event to a pino-style logger or to `console`, with its fields and a message: `observe:
 * [logger(pino())]`. When several background tasks fail with the same error, the first warns and the others are written at
 * the level `debug`.
 */
export function logger(target: LoggerTarget | ConsoleTarget): Pick<Observer, 'event'> {
  if (typeof target?.info !== 'function') {
    throw new InvalidArgumentError('logger() got no logger; expected one with info(fields, text)')
  }
  const write: (level: EventLevel, fields: object, text: string) => void = isConsole(target)
    ? (level, fields, text) => target[level](text, fields)
    : (level, fields, text) =>
        target[level] === undefined ? target.info(fields, text) : target[level](fields, text)
  const outages = sharedOutages()
  return {
    event(name, fields) {
      const ownLevel = levelOf(name, fields)
      const level = fields && outages.isDuplicate(name, ownLevel, fields) ? 'debug' : ownLevel
      if ('isLevelEnabled' in target && target.isLevelEnabled?.(level) === false) return
      write(level, { event: name, ...fields }, eventSentence(name, fields))
    },
  }
}

/** The part of a `console` that is used, since this file also runs where there is no Node. */
export interface ConsoleTarget extends Record<EventLevel, (text: string, fields: object) => void> {
  table(data: unknown): void
}

function isConsole(target: LoggerTarget | ConsoleTarget): target is ConsoleTarget {
  return 'table' in target
}
