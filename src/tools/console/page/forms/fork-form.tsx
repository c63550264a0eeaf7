/**
 * The form that forks a run. The server says at once whether the chosen step allows it.
 */
import type { JSX } from 'preact'
import { useState } from 'preact/hooks'
import type { ForkPoint } from '../../work/runs/types.ts'
import type { WorkDetail } from '../../work/types.ts'
import { workHref } from '../frame/route.ts'
import { notify } from '../parts/dialog.tsx'
import { Field, FormBody, FormDialog, toSentence, useFormState, useSubmission } from './form.tsx'

export function ForkForm(props: {
  readonly detail: WorkDetail
  readonly point: ForkPoint
}): JSX.Element {
  const { kind, name, id, status, activity, timeline = [] } = props.detail
  const [chosen, choose] = useState(JSON.stringify(props.point))
  const point: ForkPoint = JSON.parse(chosen)
  const request = { form: 'fork', kind, name, id } as const
  const state = useFormState({ ...request, fields: point })
  const { errors, isBusy, submit, clear } = useSubmission(request, (fork) => {
    notify(`Forked run ${id} as ${fork.id}.`)
    location.assign(workHref({ kind, name, id: fork.id }))
  })
  const { refusal, values, hints } = state ?? {}
  const all = { ...errors, ...(refusal && { [refusal.field ?? '']: toSentence(refusal.message) }) }
  function change(field: string, text: string): void {
    choose(text)
    clear(field)
  }
  const options = timeline.flatMap(({ fork, type, label }) =>
    fork ? [[JSON.stringify(fork), `${type} ${label}`] as const] : [],
  )
  return (
    <FormDialog title={`Fork run ${id}`}>
      <FormBody
        verb="Fork"
        error={all['']}
        isBusy={isBusy}
        submit={values && (() => submit({ ...point, id: values.id }))}
      >
        <p class="wide">
          A new run keeps the results before this step. It executes this step and all later ones
          again, with their side effects.{' '}
          {activity && (
            <b>The original is {status} and is not cancelled, so both may do the same work.</b>
          )}
        </p>
        <Field
          draft={{ texts: { before: chosen }, errors: all, change }}
          name="before"
          label="First step to run again"
          options={options}
          hint={values && `The new run is ${values.id}. ${hints?.before ?? ''}`}
          isWide
        />
      </FormBody>
    </FormDialog>
  )
}
