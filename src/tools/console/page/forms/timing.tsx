/**
 * The timing of a schedule, with its next due times as one types. The server computes them, as it will for the schedule.
 */
import type { JSX } from 'preact'
import type { FormRequest, FormTiming } from '../../work/forms/types.ts'
import { formatRelative } from '../parts/when.tsx'
import { type Draft, Field, toSentence, useFormState } from './form.tsx'
import { localZone, parseTiming, units } from './texts.ts'

const debounceMs = 200
const repeats = [
  ['cron', 'By a cron expression'],
  ['interval', 'At an interval'],
] as const
const zones = ['UTC', ...Intl.supportedValuesOf('timeZone').filter((zone) => zone !== 'UTC')]

function tryParseTiming({ texts }: Draft): FormTiming | undefined {
  try {
    return parseTiming(texts)
  } catch {
    return undefined // The input is incomplete. Submitting the form shows the error.
  }
}

export function Timing(props: {
  readonly request: FormRequest
  readonly draft: Draft
}): JSX.Element {
  const timing = tryParseTiming(props.draft)
  const state = useFormState(timing && { ...props.request, fields: { timing } }, debounceMs)
  const { times, refusal } = state ?? {}
  const liveErrors =
    refusal?.field === undefined ? {} : { [refusal.field]: toSentence(refusal.message) }
  const draft = { ...props.draft, errors: { ...props.draft.errors, ...liveErrors } }
  const zone = timing !== undefined && 'cron' in timing ? timing.timeZone : localZone
  const emptyText =
    refusal !== undefined && refusal.field === undefined
      ? toSentence(refusal.message)
      : 'They appear when the timing is valid.'
  return (
    <>
      <Field draft={draft} name="repeat" label="Repeat" options={repeats} isWide />
      {draft.texts.repeat === 'cron' ? (
        <>
          <Field
            key="cron"
            draft={draft}
            name="cron"
            label="Cron expression"
            hint="Minute, hour, day, month, weekday."
          />
          <Field key="zone" draft={draft} name="timeZone" label="Time zone" list="time-zones" />
        </>
      ) : (
        <>
          <Field key="every" draft={draft} name="everyMs" label="Every" type="number" />
          <Field
            key="unit"
            draft={draft}
            name="unit"
            label="Unit"
            options={Object.keys(units).map((name) => [name, name])}
          />
        </>
      )}
      <datalist id="time-zones">
        {zones.map((name) => (
          <option key={name} value={name} />
        ))}
      </datalist>
      <section class="next-times wide" aria-label="Next times" aria-live="polite">
        <b>Next times</b> {times && <span class="q">in {zone}</span>}
        {times ? (
          <Times times={times} zone={zone} />
        ) : (
          <p class="q">{timing && !state ? '…' : emptyText}</p>
        )}
      </section>
    </>
  )
}

function Times(props: { readonly times: readonly number[]; readonly zone: string }): JSX.Element {
  // The server may know a zone that this browser does not.
  const isKnown = isZone(props.zone)
  const timeZone = isKnown ? props.zone : 'UTC'
  const weekday = new Intl.DateTimeFormat('en', { timeZone, weekday: 'short' })
  // Swedish dates have the form 2026-11-03 08:00:00.
  const date = new Intl.DateTimeFormat('sv', { timeZone, dateStyle: 'short', timeStyle: 'medium' })
  return (
    <ol>
      {props.times.map((atMs) => (
        <li key={atMs}>
          <time dateTime={new Date(atMs).toJSON()} title={new Date(atMs).toJSON()}>
            {weekday.format(atMs)} {date.format(atMs)}
            {!isKnown && ' UTC'}
          </time>
          <span class="q">{formatRelative(atMs)}</span>
        </li>
      ))}
    </ol>
  )
}

function isZone(timeZone: string): boolean {
  try {
    return new Intl.DateTimeFormat('en', { timeZone }) !== undefined
  } catch {
    return false
  }
}
