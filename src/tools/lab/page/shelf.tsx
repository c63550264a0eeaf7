/**
 * The gallery on the start page. Each experiment has a card that plays its tour in a loop.
 */
import { type Signal, useSignal } from '@preact/signals'
import type { JSX } from 'preact'
import { useEffect, useRef } from 'preact/hooks'
import { Icon } from '../../console/page/parts/icon.tsx'
import { experiments } from '../experiments/catalogue.ts'
import type { Experiment } from '../world/experiment.ts'
import { playTour } from '../world/tour.ts'
import type { World } from '../world/world.ts'
import { Diagram, viewBox } from './diagram.tsx'
import { reducesMotion, t } from './settings.ts'

const slowdown = 24

export function Shelf(): JSX.Element {
  const isMoving = useSignal(!reducesMotion)
  const elapsedMs = useSignal(0)
  useEffect(() => {
    if (!isMoving.value) return undefined
    const originMs = performance.now() - elapsedMs.value * slowdown
    let frame = requestAnimationFrame(function move() {
      elapsedMs.value = (performance.now() - originMs) / slowdown
      frame = requestAnimationFrame(move)
    })
    return () => cancelAnimationFrame(frame)
  }, [isMoving.value])
  return (
    <div class="view">
      <div class="head">
        <div>
          <h1>{t(['Break it, and see what holds', '动手破坏，看看什么依然成立'])}</h1>
          <p>
            {t([
              'The code that runs in production runs here too: in your browser, in virtual time, on a network that you control.',
              '生产环境中的代码也在这里运行：在你的浏览器里，在虚拟时间中，在由你掌控的网络上。',
            ])}
          </p>
        </div>
        <button
          type="button"
          onClick={() => {
            isMoving.value = !isMoving.value
          }}
        >
          <Icon name={isMoving.value ? 'pause' : 'run'} />
          {t(isMoving.value ? ['Stop', '停止播放'] : ['Play', '播放'])}
        </button>
      </div>
      <ul class="shelf">
        {experiments.map((experiment) => (
          <li key={experiment.id} class="panel">
            <Preview experiment={experiment} passedMs={elapsedMs} />
            <h2>
              <a href={`#${experiment.id}`}>{t(experiment.name)}</a>
            </h2>
            <p class="q">{t(experiment.about)}</p>
          </li>
        ))}
      </ul>
    </div>
  )
}

/** It moves only while it is on the screen. */
function Preview({
  experiment,
  passedMs,
}: {
  readonly experiment: Experiment
  readonly passedMs: Signal<number>
}): JSX.Element {
  const element = useRef<SVGSVGElement>(null)
  const played = useSignal<World | undefined>(undefined)
  const isVisible = useSignal(false)
  useEffect(() => {
    playTour(experiment).then((world) => {
      played.value = world
    }, reportError)
    const observer = new IntersectionObserver((entries) => {
      isVisible.value = entries.at(-1)?.isIntersecting ?? false
    })
    observer.observe(element.current as Element)
    return () => observer.disconnect()
  }, [])
  const world = played.value
  const sinceMs = isVisible.value ? passedMs.value : 0
  // It begins just before the last action of the tour, when there is most to see.
  const firstMs = Math.max(0, (world?.actions.at(-1)?.atMs ?? 0) - 10)
  return (
    <svg ref={element} class="preview" viewBox={viewBox} aria-hidden="true">
      {world && <Diagram world={world} atMs={(firstMs + sinceMs) % (world.nowMs + 40)} />}
    </svg>
  )
}
