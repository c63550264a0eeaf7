/**
 * Window definitions: which spans of event time an event belongs to. A span includes its start and excludes its end.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireInteger, requireObject, shownValue } from '../../core/options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../core/options/option-names.ts'

export type Window = FixedWindow | { readonly window: 'session'; readonly gapMs: number }

export interface FixedWindow {
  readonly window: 'tumbling' | 'sliding'
  readonly sizeMs: number
  readonly everyMs: number
  readonly offsetMs: number
}

export interface TumblingOptions {
  /** 1 to 31_622_400_000 (366 days). */
  readonly sizeMs: number
  /** Windows are aligned to 1970-01-01 UTC plus this: `-8 * 3_600_000` for days in Beijing. Default 0. */
  readonly offsetMs?: number
}

export const durationMsMax: number = 366 * 86_400_000
/** Each result is merged from this many slices, or twice as many, and an event is in this many results. */
const overlapMax = 1_000

const tumblingNames = optionNames<TumblingOptions>({ sizeMs: true, offsetMs: true })

const slidingNames = optionNames<TumblingOptions & { everyMs: number }>(
  { sizeMs: true, offsetMs: true, everyMs: true },
  { slide: 'everyMs' },
)

const sessionNames = optionNames<{ gapMs: number }>({ gapMs: true })

/** Fixed windows that do not overlap: each event is in exactly one. */
export function tumbling(options: TumblingOptions): Window {
  requireObject('options of tumbling', options, ['sizeMs'])
  requireKnownOptions('tumbling()', options, tumblingNames)
  return createFixedWindow('tumbling', options, options.sizeMs)
}

/**
 * Fixed windows that overlap (hopping windows). One starts every `everyMs`, which ranges from `sizeMs / 1000` to
 * `sizeMs`.
 */
export function sliding(options: TumblingOptions & { readonly everyMs: number }): Window {
  requireObject('options of sliding', options, ['sizeMs', 'everyMs'])
  requireKnownOptions('sliding()', options, slidingNames)
  return createFixedWindow('sliding', options, options.everyMs)
}

/** A window for each burst of a key's events. It ends `gapMs` after the last of them. */
export function sessionWindow(options: { readonly gapMs: number }): Window {
  requireObject('options of sessionWindow', options, ['gapMs'])
  requireInteger('gapMs of sessionWindow', options.gapMs, 1, durationMsMax)
  requireKnownOptions('sessionWindow()', options, sessionNames)
  return { window: 'session', gapMs: options.gapMs }
}

function createFixedWindow(
  window: FixedWindow['window'],
  { sizeMs, offsetMs = 0 }: TumblingOptions,
  everyMs: number,
): Window {
  requireInteger(`sizeMs of ${window}`, sizeMs, 1, durationMsMax)
  requireInteger(`everyMs of ${window}`, everyMs, Math.ceil(sizeMs / overlapMax), sizeMs)
  requireInteger(`offsetMs of ${window}`, offsetMs, -durationMsMax, durationMsMax)
  return { window, sizeMs, everyMs, offsetMs }
}

/** @throws {InvalidArgumentError} */
export function validateWindow(subject: string, window: Window): Window {
  if (window?.window === 'session') return sessionWindow({ gapMs: window.gapMs })
  if (window?.window === 'tumbling') return createFixedWindow('tumbling', window, window.sizeMs)
  if (window?.window === 'sliding') return createFixedWindow('sliding', window, window.everyMs)
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(window)}; expected tumbling(), sliding() or sessionWindow()`,
  )
}

/** The windows that single events have. For sessions, one of them starts at every moment. */
export function gridOf(window: Window): FixedWindow {
  if (window.window !== 'session') return window
  return { window: 'sliding', sizeMs: window.gapMs, everyMs: 1, offsetMs: 0 }
}

/** The start of the earliest window that includes this moment. */
export function firstStartMs({ sizeMs, everyMs, offsetMs }: FixedWindow, atMs: number): number {
  return (Math.floor((atMs - sizeMs - offsetMs) / everyMs) + 1) * everyMs + offsetMs
}
