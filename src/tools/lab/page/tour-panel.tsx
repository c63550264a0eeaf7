/**
 * The tour panel: three steps, each with a checklist of goals and a lesson that appears once they are met.
 */
import type { JSX } from 'preact'
import { Icon } from '../../console/page/parts/icon.tsx'
import type { Text } from '../world/appearance.ts'
import type { PlayerProps } from './player.ts'
import { t } from './settings.ts'

const faultLabels = {
  wipe: ['See a wiped disk break it', '看看清空磁盘如何打破它'],
  slow: ['See a slow clock break it', '看看慢时钟如何打破它'],
} as const

export function TourPanel({ player }: PlayerProps): JSX.Element {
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
            <Icon name={at < goal ? 'ok' : at === goal ? 'run' : 'dot'} />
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
