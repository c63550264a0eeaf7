/**
 * The overview's findings on why work does not start, repeated on the pages of a name and of its waiting entries.
 */
import type { JSX } from 'preact'
import type { WorkKind } from '../../work/types.ts'
import { workHref } from '../frame/route.ts'
import { findObstacles } from '../overview/store-findings.ts'
import { Icon } from '../parts/icon.tsx'
import { useNames } from './requests.ts'

export function Obstacles(props: {
  readonly kind: WorkKind
  readonly name: string
  /** Leaves out findings about single entries. */
  readonly isOfEntry?: boolean
}): JSX.Element {
  const { output } = useNames(props.kind)
  const findings = findObstacles(output, props.name).filter(
    ({ work }) => !(props.isOfEntry && work?.id),
  )
  return (
    <>
      {findings.map(({ tone, title, why, remedy, work }) => (
        <div key={title} class={`note ${tone} prose`}>
          <Icon name={tone} />
          <div>
            <b>{work?.id === undefined ? title : <a href={workHref(work)}>{title}</a>}.</b> {why}{' '}
            {remedy}
          </div>
        </div>
      ))}
    </>
  )
}
