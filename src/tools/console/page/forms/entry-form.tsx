/**
 * The forms that begin or reschedule a job, and that create or edit a schedule.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { FormRequest, FormState, SubmitResult } from '../../work/forms/types.ts'
import { workHref } from '../frame/route.ts'
import { notify } from '../parts/dialog.tsx'
import { kinds } from '../work/kinds.ts'
import {
  type Draft,
  Field,
  FormBody,
  FormDialog,
  toSentence,
  useFormState,
  useSubmission,
} from './form.tsx'
import { localZone, parseFields, toTexts } from './texts.ts'
import { Timing } from './timing.tsx'

export type EntryRequest = FormRequest & { readonly form: keyof typeof labels }

const labels = {
  begin: { verb: 'Begin', done: 'Began' },
  reschedule: { verb: 'Reschedule', done: 'Rescheduled' },
  create: { verb: 'Create', done: 'Created' },
  edit: { verb: 'Save', done: 'Saved' },
}

function titleOf({ form, kind, name, id }: EntryRequest): string {
  if (form === 'begin') return `Begin a ${kinds[kind].one} of ${name}`
  if (form === 'create') return `Create a schedule in ${name}`
  return form === 'edit' ? `Edit schedule ${id}` : `Reschedule job ${id}`
}

export function EntryForm({ request }: { readonly request: EntryRequest }): JSX.Element {
  const state = useFormState(request)
  const error = state?.refusal && toSentence(state.refusal.message)
  return (
    <FormDialog title={titleOf(request)}>
      {state?.values ? (
        <LoadedForm request={request} state={state} />
      ) : (
        <FormBody verb={labels[request.form].verb} error={error}>
          {state === undefined && <p class="q">Loading …</p>}
        </FormBody>
      )}
    </FormDialog>
  )
}

function LoadedForm({
  request,
  state,
}: {
  readonly request: EntryRequest
  readonly state: FormState
}): JSX.Element {
  const { form, kind, name } = request
  const { values = {}, hints = {}, begins } = state
  const isChange = form === 'edit' || form === 'reschedule'
  const isSchedule = kind === 'schedule'
  const [initialTexts] = useState(() => toTexts(values))
  const [texts, setTexts] = useState(initialTexts)

  function onSubmitted({ id, isApplied }: SubmitResult): void {
    const subject = `${kinds[kind].one} ${id}`
    const unchanged = isChange ? 'Nothing changed.' : `The ${subject} exists already.`
    notify(isApplied ? `${labels[form].done} ${subject}.` : unchanged)
    if (!isChange) location.assign(workHref({ kind, name, id }))
  }

  const { errors, isBusy, submit, clear } = useSubmission(request, onSubmitted)
  const draft: Draft = {
    texts,
    errors,
    change(field, text) {
      setTexts((last) => ({ ...last, [field]: text }))
      clear(field)
    },
  }
  function send(): void {
    const { fields, errors: fieldErrors } = parseFields(
      texts,
      isSchedule,
      isChange ? initialTexts : undefined,
    )
    const isKeyMissing = form === 'create' && fields.id === undefined
    const all = { id: values.id, revision: values.revision, ...fields }
    submit(all, isKeyMissing ? { id: 'Enter a key.', ...fieldErrors } : fieldErrors)
  }

  const hasInput = !isChange || values.input !== undefined
  const inputHint = `JSON; empty for none. ${hints.input ?? ''}`
  return (
    <FormBody verb={labels[form].verb} error={errors['']} isBusy={isBusy} submit={send}>
      {form === 'create' && <Field draft={draft} name="id" label="Key" isWide />}
      {isSchedule && <Timing request={request} draft={draft} />}
      {form === 'reschedule' && <DueTime draft={draft} />}
      {form === 'reschedule' && <Priority draft={draft} />}
      {hasInput ? (
        <Field
          draft={draft}
          name="input"
          label="Input"
          rows={isSchedule ? 3 : 6}
          hint={inputHint}
          isWide
        />
      ) : (
        <p class="q wide">{hints.input}</p>
      )}
      {hints.version && (
        <Field draft={draft} name="version" label="Version" type="number" hint={hints.version} />
      )}
      {form === 'begin' && (
        <Field draft={draft} name="id" label="Id" hint="Empty for a random one." />
      )}
      {form === 'begin' && <DueTime draft={draft} />}
      {form !== 'reschedule' && <JobOptions draft={draft} hasLimits={begins === 'job'} />}
      {form === 'edit' && (
        <p class="q wide">If the application sets this key again, that replaces your edit.</p>
      )}
    </FormBody>
  )
}

const DueTime = ({ draft }: { readonly draft: Draft }): JSX.Element => (
  <Field
    draft={draft}
    name="dueAtMs"
    label="Due time"
    type="time"
    hint={`In ${localZone}. Empty for now.`}
  />
)

const Priority = ({ draft }: { readonly draft: Draft }): JSX.Element => (
  <Field
    draft={draft}
    name="priority"
    label="Priority"
    type="number"
    hint="0 to 1,000; higher runs first."
  />
)

function JobOptions(props: { readonly draft: Draft; readonly hasLimits: boolean }): JSX.Element {
  const { draft, hasLimits } = props
  const limit = { draft, type: 'number', hint: 'Empty for the worker’s limit.' } as const
  return (
    <>
      <Priority draft={draft} />
      <Field draft={draft} name="group" label="Group" />
      <Field draft={draft} name="tags" label="Tags" rows={2} hint="One name=value on each line." />
      {hasLimits && <Field {...limit} name="attemptsMax" label="Attempts" />}
      {hasLimits && <Field {...limit} name="timeoutMs" label="Timeout in seconds" />}
    </>
  )
}
