/**
 * The buttons that open forms. Viewers get none.
 */
import type { JSX } from 'preact'
import type { ForkPoint } from '../../work/runs/types.ts'
import type { WorkDetail, WorkKind, WorkName } from '../../work/types.ts'
import { mayAct } from '../data/view.ts'
import { kinds } from '../work/kinds.ts'
import { EntryForm } from './entry-form.tsx'
import { ForkForm } from './fork-form.tsx'
import { openForm } from './form.tsx'

/** Rendered outside the page, so that a form stays open when its button unmounts. */
export const OpenForm = (): JSX.Element | null => openForm.value ?? null

export function FormButton(props: {
  readonly label: string
  readonly form: JSX.Element
  readonly isSmall?: boolean
}): JSX.Element | null {
  if (!mayAct()) return null
  const open = (): void => {
    openForm.value = props.form
  }
  return (
    <button type="button" class={props.isSmall ? 'small' : ''} onClick={open}>
      {props.label} …
    </button>
  )
}

/** Only a set of `schedules()` links to what it begins. */
const isSet = ({ facts = [] }: Pick<WorkName, 'facts'>): boolean =>
  facts.some(({ label, link }) => label === 'Begins' && link !== undefined)

export function NameForms({
  kind,
  of,
}: {
  readonly kind: WorkKind
  readonly of: WorkName
}): JSX.Element | null {
  const { name } = of
  if (kind === 'job' || kind === 'workflow')
    return (
      <FormButton
        label={`Begin a ${kinds[kind].one}`}
        form={<EntryForm request={{ form: 'begin', kind, name }} />}
      />
    )
  if (kind !== 'schedule' || !isSet(of)) return null
  return (
    <FormButton
      label="Create a schedule"
      form={<EntryForm request={{ form: 'create', kind, name }} />}
    />
  )
}

export function EntryForms({ detail }: { readonly detail: WorkDetail }): JSX.Element | null {
  const { kind, name, id, status, timeline = [] } = detail
  if (kind === 'job' && (status === 'delayed' || status === 'waiting'))
    return (
      <FormButton
        label="Reschedule"
        form={<EntryForm request={{ form: 'reschedule', kind, name, id }} />}
      />
    )
  if (kind === 'schedule' && isSet(detail))
    return (
      <FormButton label="Edit" form={<EntryForm request={{ form: 'edit', kind, name, id }} />} />
    )
  const point = timeline.findLast(({ fork }) => fork !== undefined)?.fork
  return point ? (
    <FormButton label="Fork" form={<ForkForm detail={detail} point={point} />} />
  ) : null
}

export function ForkButton(props: {
  readonly detail: WorkDetail
  readonly point: ForkPoint
}): JSX.Element {
  return <FormButton label="Fork from here" form={<ForkForm {...props} />} isSmall />
}
