/**
 * The timing of a schedule, with its next due times as one types. The server computes them, as it will for the schedule.
 */
import type { JSX } from 'preact'
import type { FormRequest, FormTiming } from '../../work/forms/types.ts'
import { distance } from '../parts/when.tsx'
import { type Draft, Field, sentence, useFormState } from './form.tsx'
import { ownZone, timingOf, units } from './texts.ts'

const typingMs = 200
const repeats = [
  ['cron', 'By a cron expression'],
  ['interval', 'At an interval'],
] as const
const zones = ['UTC', ...Intl.supportedValuesOf('timeZone').filter((zone) => zone !== 'UTC')]

function typedTiming({ texts }: Draft): FormTiming | undefined {
  try {
    return timingOf(texts)
  } catch {
    return undefined // The input is incomplete. Submitting the form shows the error.
  }
}

export function Timing(props: { readonly asked: FormRequest; readonly draft: Draft }): JSX.Element {
  const timing = typedTiming(props.draft)
  const state = useFormState(timing && { ...props.asked, fields: { timing } }, typingMs)
  const { times, refusal } = state ?? {}
  const live = refusal?.field === undefined ? {} : { [refusal.field]: sentence(refusal.message) }
  const draft = { ...props.draft, errors: { ...props.draft.errors, ...live } }
  const zone = timing !== undefined && 'cron' in timing ? timing.timeZone : ownZone
  const none =
    refusal !== undefined && refusal.field === undefined
      ? sentence(refusal.message)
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
            options={Object.keys(units).map((one) => [one, one])}
          />
        </>
      )}
      <datalist id="time-zones">
        {zones.map((one) => (
          <option key={one} value={one} />
        ))}
      </datalist>
      <section class="next-times wide" aria-label="Next times" aria-live="polite">
        <b>Next times</b> {times && <span class="q">in {zone}</span>}
        {times ? (
          <Times times={times} zone={zone} />
        ) : (
          <p class="q">{timing && !state ? '…' : none}</p>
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
          <span class="q">{distance(atMs)}</span>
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
