/**
 * The panels for profiles and the inspector, as far as a process offers them and the reader may act.
 */
import type { JSX } from 'preact'
import { useRef } from 'preact/hooks'
import { findOffers } from '../data/commands.ts'
import { type ConsoleView, mayAct } from '../data/view.ts'
import { Inspector } from './inspector.tsx'
import { Profile } from './profile.tsx'

export function Profiling(props: {
  readonly view: ConsoleView
  readonly instance: string
}): JSX.Element | null {
  const { view, instance } = props
  // A busy process falls silent now and then; its panels must keep what they show.
  const offered = useRef(new Set<string>()).current
  if (!mayAct()) return null
  for (const name of ['profile/cpu', 'inspector/open']) {
    if (findOffers(view, name).some((offer) => offer.instance === instance)) offered.add(name)
  }
  return (
    <>
      {offered.has('profile/cpu') && <Profile instance={instance} />}
      {offered.has('inspector/open') && <Inspector instance={instance} />}
    </>
  )
}
