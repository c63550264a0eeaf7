/**
 * Event descriptions: what the catalogue says about one event.
 */

export type EventLevel = 'debug' | 'info' | 'warn' | 'error'

export interface EventDescription {
  /** `error`: someone must act, or work is lost. `warn`: the system continues by itself, but is degraded. */
  readonly level: EventLevel
  readonly sentence: string
  /** It ends a failure that was a warning, so it is written wherever that warning was. */
  readonly isRecovery?: true
  /** One value of one field that makes the same event more or less serious. */
  readonly except?: { readonly field: string; readonly value: string; readonly level: EventLevel }
}

export type Section = Readonly<Record<string, EventDescription>>

export const debug = (sentence: string): EventDescription => ({ level: 'debug', sentence })
export const info = (sentence: string): EventDescription => ({ level: 'info', sentence })
export const warn = (sentence: string): EventDescription => ({ level: 'warn', sentence })
export const error = (sentence: string): EventDescription => ({ level: 'error', sentence })
export const recovery = (sentence: string): EventDescription => ({
  level: 'info',
  sentence,
  isRecovery: true,
})
