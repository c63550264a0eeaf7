/**
 * The page for an object that no process reports.
 */
import type { JSX } from 'preact'
import { hrefOf } from '../frame/route.ts'
import { EmptyState, Head } from './panel.tsx'

export function NotFound(props: {
  readonly up: readonly [page: string, name: string]
  readonly id: string
  readonly what: string
}): JSX.Element {
  const { up, id, what } = props
  return (
    <>
      <Head up={up} title={id} />
      <section class="panel">
        <EmptyState title={`No process knows this ${what}`}>
          It may have ended long ago, or the process that knew it is still starting.
        </EmptyState>
        <p class="none">
          <a href={hrefOf(up[0])}>Back to {up[1]}</a>
        </p>
      </section>
    </>
  )
}
