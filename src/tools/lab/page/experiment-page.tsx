/**
 * The page of one experiment, from top to bottom.
 */
import type { JSX } from 'preact'
import { useEffect } from 'preact/hooks'
import { MemberControls, PlaybackControls } from './controls.tsx'
import { KeyList } from './keyboard.tsx'
import type { PlayerProps } from './player.ts'
import { Events, Headline, Invariants, StateTable } from './readouts.tsx'
import { t } from './settings.ts'
import { MessageGlyph } from './signs.tsx'
import { Stage } from './stage.tsx'
import { Timeline } from './timeline.tsx'
import { TourPanel } from './tour-panel.tsx'

const toastMs = 12_000

export function ExperimentPage({ player }: PlayerProps): JSX.Element {
  return (
    <>
      <div class="bench">
        <div class="view">
          <Headline player={player} />
          <TourPanel player={player} />
          <section class="panel stage c8">
            <Stage player={player} />
            <MemberControls player={player} />
            <StateTable player={player} />
          </section>
          <section class="panel history">
            <div class="head">
              <h2>{t(['Timeline', '时间线'])}</h2>
              <span class="q w">
                {t([
                  'Act in the past, and it goes another way.',
                  '回到过去进行操作，历史就会改写。',
                ])}
              </span>
              <p class="legend">
                {player.experiment.legend.map(([sign, meaning]) => (
                  <span key={sign}>
                    <svg viewBox="-13 -11 26 22" aria-hidden="true">
                      <MessageGlyph shape={{ sign, hue: 0 }} at={[0, 0]} />
                    </svg>
                    {t(meaning)}
                  </span>
                ))}
              </p>
            </div>
            <Timeline player={player} />
          </section>
        </div>
        <PlaybackControls player={player} />
      </div>
      <div class="view">
        <Invariants player={player} />
        <Events player={player} />
        <KeyList />
      </div>
      <Toast player={player} />
    </>
  )
}

function Toast({ player: { toast } }: PlayerProps): JSX.Element | null {
  const shown = toast.value
  useEffect(() => {
    const timer = setTimeout(() => {
      if (toast.value === shown) toast.value = undefined
    }, toastMs)
    return () => clearTimeout(timer)
  }, [shown])
  if (shown === undefined) return null
  return (
    <div class="toast" role="status">
      {t(shown.text)}
      {shown.undo && (
        <button type="button" onClick={shown.undo}>
          {t(['Undo', '撤销'])}
        </button>
      )}
    </div>
  )
}
