/**
 * The page of compute: one panel for each feature that spreads work over processes.
 */
import type { JSX } from 'preact'
import type { ConsoleView } from '../data/view.ts'
import { Head } from '../parts/panel.tsx'
import { Aggregations } from './aggregations.tsx'
import { Jobs } from './jobs.tsx'
import { Workloads } from './workloads.tsx'

export function Compute({ view }: { readonly view: ConsoleView }): JSX.Element {
  return (
    <>
      <Head title="Compute" />
      <Jobs view={view} />
      <Workloads view={view} />
      <Aggregations view={view} />
    </>
  )
}
