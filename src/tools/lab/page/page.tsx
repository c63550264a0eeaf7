/**
 * The entry point of the Lab's page: the layout, and routing from the URL to the gallery or a run.
 */
import { effect, signal } from '@preact/signals'
import { type JSX, render } from 'preact'
import { Icon } from '../../console/page/parts/icon.tsx'
import { experiments } from '../experiments/catalogue.ts'
import { parseLink } from '../world/link.ts'
import { World } from '../world/world.ts'
import { ExperimentPage } from './experiment-page.tsx'
import { onKeyDown } from './keyboard.tsx'
import { Player } from './player.ts'
import { language, t, theme } from './settings.ts'
import { Shelf } from './shelf.tsx'

const player = signal<Player | undefined>(undefined)

async function route(): Promise<void> {
  const { hash } = location
  const link = parseLink(hash)
  const experiment = experiments.find(({ id }) => id === link.page)
  player.value?.close()
  const world = experiment && (await World.replay(experiment, link))
  if (location.hash !== hash) return
  player.value?.close()
  player.value = world && new Player(world, link)
  render(<Frame />, document.body)
  document.querySelector('.side [aria-current]')?.scrollIntoView({ inline: 'center' })
  document.querySelector('main')?.focus()
  scrollTo(0, 0)
}

function Frame(): JSX.Element {
  const current = player.value
  return (
    <>
      <header class="top">
        <a class="brand" href="#all">
          <svg viewBox="0 0 18 18" aria-hidden="true">
            <path d="M9 2v8M9 10c0 3-3 2-4 6M9 10c0 3 3 2 4 6M9 10v6M9 6c2 0 4-1 4-3M9 8C7 8 5 7 5 5" />
          </svg>
          Holdfast
        </a>
        <b>{t(['Lab', '实验室'])}</b>
        <fieldset class="pick" aria-label="Language · 语言">
          {Object.entries({ en: 'English', zh: '中文' }).map(([code, name]) => (
            <button
              key={code}
              type="button"
              lang={code}
              aria-pressed={language.value === code}
              onClick={() => {
                language.value = code
              }}
            >
              {name}
            </button>
          ))}
        </fieldset>
        <button
          type="button"
          aria-label={t(['Switch between light and dark', '切换浅色与深色'])}
          onClick={() => {
            theme.value = theme.value === 'dark' ? 'light' : 'dark'
          }}
        >
          <Icon name="theme" />
        </button>
      </header>
      <nav class="side" aria-label={t(['Protocols', '协议'])}>
        <a href="#all" aria-current={current ? undefined : 'page'}>
          {t(['All protocols', '全部协议'])}
        </a>
        <hr class="w" />
        {experiments.map(({ id, name }) => (
          <a
            key={id}
            href={`#${id}`}
            aria-current={current?.experiment.id === id ? 'page' : undefined}
          >
            {t(name)}
          </a>
        ))}
      </nav>
      <main tabIndex={-1}>
        {current ? <ExperimentPage key={current} player={current} /> : <Shelf />}
      </main>
    </>
  )
}

effect(() => {
  document.documentElement.lang = t(['en', 'zh-CN'])
  document.documentElement.dataset.theme = theme.value
  document.title = `${t(player.value?.experiment.name ?? ['Lab', '实验室'])} · Holdfast`
})
addEventListener('keydown', onKeyDown)
addEventListener('hashchange', route)
route().catch(reportError)
