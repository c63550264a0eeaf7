/**
 * How an experiment labels and draws its members, messages and notes.
 */

/** Both languages stand side by side, so the compiler finds a missing translation. */
export type Text = readonly [english: string, chinese: string]

/** A line in the list of events. Goals and invariants read `kind` and `value`. */
export interface Note {
  readonly kind: string
  readonly text: Text
  readonly value?: string
  readonly tone?: 'ok' | 'warn' | 'bad'
}

/** 0 is grey, and higher numbers cycle through five colours. Amber and red are for faults. */
export type Hue = number | 'warn' | 'bad'

export type Fill = 'solid' | 'dashed' | 'plain'

export interface MemberStyle {
  readonly word: Text
  readonly hue: Hue
  readonly fill: Fill
  /** Draws the time until its next timer as a ring, which is full at this duration. */
  readonly timerMs?: number
}

export interface MessageStyle {
  /** `beat` and `echo` are drawn as dots, `yes` and `no` as icons, and anything else as text. */
  readonly sign: string
  readonly hue: Hue
}
