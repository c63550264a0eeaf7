/**
 * The page of one experiment, from top to bottom.
 */
import type { JSX } from 'preact'
import { useEffect } from 'preact/hooks'
import { Icon } from '../../console/page/parts/icon.tsx'
import type { Text } from '../world/appearance.ts'
import { MemberControls, PlaybackControls } from './controls.tsx'
import { KeyList } from './keyboard.tsx'
import type { PlayerProps } from './player.ts'
import { Events, Headline, Invariants, StateTable } from './readouts.tsx'
import { t } from './settings.ts'
import { MessageGlyph } from './signs.tsx'
import { Stage } from './stage.tsx'
import { Timeline } from './timeline.tsx'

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

const faultLabels = {
  wipe: ['See a wiped disk break it', '看看清空磁盘如何打破它'],
  slow: ['See a slow clock break it', '看看慢时钟如何打破它'],
} as const

function goalIcon(index: number, current: number): 'ok' | 'run' | 'dot' {
  if (index < current) return 'ok'
  return index === current ? 'run' : 'dot'
}

/** The tour panel: three steps, each with a checklist of goals and a lesson that appears once they are met. */
function TourPanel({ player }: PlayerProps): JSX.Element {
  const { tour, counterexample } = player.experiment
  const { step, goal } = player.scene.value.progress
  const { title, story, goals, lesson } = tour[step] ?? tour[0]
  const isComplete = goal === goals.length
  const isOver = isComplete && step === tour.length - 1
  const helpLabel: Text = goals[goal]?.help
    ? ['Do it for me', '替我操作']
    : ['Show me', '演示给我看']
  const label: Text = player.isReplaying ? ['Skip ahead', '快进'] : helpLabel
  return (
    <section class="panel tour c4" aria-label={t(['Tour', '导览'])} aria-busy={player.isBusy.value}>
      <ol class="stages">
        {tour.map((item, at) => (
          <li
            key={item}
            class={at < step ? 'past' : ''}
            aria-current={at === step ? 'step' : undefined}
          >
            <button type="button" title={t(item.title)} onClick={() => player.openStep(at)}>
              {t([`Step ${at + 1}`, `第 ${at + 1} 步`])}
            </button>
          </li>
        ))}
      </ol>
      <h2>{t(title)}</h2>
      <p>{t(story)}</p>
      <ul class="goals">
        {goals.map((item, at) => (
          <li
            key={item}
            class={at < goal ? 'met' : ''}
            aria-current={at === goal ? 'step' : undefined}
          >
            <Icon name={goalIcon(at, goal)} />
            {t(item.text)}
          </li>
        ))}
      </ul>
      {isComplete && (
        <p class="lesson" role="status">
          {isOver && <b>{t(['The promise: ', '承诺：'])}</b>}
          {t(lesson)}
        </p>
      )}
      <div class="row">
        {!isOver && (
          <button type="button" class="go" onClick={() => player.help()}>
            {t(isComplete && !player.isReplaying ? ['Next step', '下一步'] : label)}
          </button>
        )}
        {isOver && counterexample && (
          <button type="button" onClick={() => player.showCounterexample()}>
            <Icon name="warn" />
            {t(faultLabels[counterexample.fault])}
          </button>
        )}
      </div>
    </section>
  )
}
