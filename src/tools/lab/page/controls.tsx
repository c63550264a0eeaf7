/**
 * The actions for the selected member, and the playback controls. Each button declares its shortcut.
 */
import type { JSX } from 'preact'
import { Icon, type IconName } from '../../console/page/parts/icon.tsx'
import { isPossible } from '../world/actions.ts'
import type { Text } from '../world/appearance.ts'
import { linksOf } from '../world/experiment.ts'
import { type Action, memberOf, type Scene } from '../world/scene.ts'
import type { PlayerProps } from './player.ts'
import { formatMs, t } from './settings.ts'
import { statusLabel } from './signs.tsx'

/** Joins the links if all of them are cut, and else cuts them. */
export function toggleLinks({ cuts }: Scene, links: readonly string[]): Action {
  return [links.every((link) => cuts.includes(link)) ? 'join' : 'cut', links.join('.')]
}

export function MemberControls({ player }: PlayerProps): JSX.Element {
  const { experiment } = player
  const scene = player.scene.value
  const member = memberOf(scene, player.chosen.value)
  const { id, status, isSlow } = member
  const isolation = toggleLinks(
    scene,
    linksOf(experiment).filter((link) => link.includes(id)),
  )
  const offer = (key: string | undefined, icon: IconName, label: Text, action: Action) => (
    <button
      type="button"
      aria-keyshortcuts={key}
      disabled={!isPossible(experiment, scene, action)}
      onClick={() => player.act(action)}
    >
      <Icon name={icon} />
      {t(label)}
    </button>
  )
  const pauseOrWipe = isPossible(experiment, scene, ['wipe', id])
    ? offer(undefined, 'warn', ['Wipe disk', '清空磁盘'], ['wipe', id])
    : offer('p', 'pause', ['Pause', '暂停'], ['pause', id])
  return (
    <div class="row controls">
      <p>
        <span>
          <b>{id}</b> <span class="q">{statusLabel(member)}</span>
        </span>
        <span class="q">
          {t(['Draw a line across links to cut them.', '画一条线，即可切断它穿过的连接。'])}
        </span>
      </p>
      {experiment.requests.map(({ verb, label }, index) =>
        offer('wr'[index], 'send', label, [verb, id]),
      )}
      {status === 'down'
        ? offer('k', 'again', ['Start', '启动'], ['start', id])
        : offer('k', 'bad', ['Kill', '终止'], ['kill', id])}
      {status === 'paused' ? offer('p', 'run', ['Go on', '继续'], ['resume', id]) : pauseOrWipe}
      {offer(
        'x',
        'cut',
        isolation[0] === 'cut' ? ['Cut off', '隔离'] : ['Join again', '恢复连接'],
        isolation,
      )}
      {offer('s', 'wait', isSlow ? ['Normal clock', '恢复时钟'] : ['Slow clock', '放慢时钟'], [
        isSlow ? 'right' : 'slow',
        id,
      ])}
      {offer('h', 'link', ['Join all', '全部恢复'], ['join', scene.cuts.join('.')])}
    </div>
  )
}

export function PlaybackControls({ player }: PlayerProps): JSX.Element {
  const isPlaying = player.mode.value === 'playing'
  return (
    <div class="deck">
      <button
        type="button"
        aria-keyshortcuts="ArrowLeft"
        aria-label={t(['One step back', '后退一步'])}
        onClick={() => player.step('back')}
      >
        <Icon name="previous" />
      </button>
      <button
        type="button"
        class="go"
        aria-keyshortcuts="Space"
        aria-label={t(isPlaying ? ['Stop', '停止播放'] : ['Play', '播放'])}
        onClick={() => player.toggle()}
      >
        <Icon name={isPlaying ? 'pause' : 'run'} />
      </button>
      <button
        type="button"
        aria-keyshortcuts="ArrowRight"
        aria-label={t(['One step on', '前进一步'])}
        onClick={() => player.step('on')}
      >
        <Icon name="next" />
      </button>
      <Scrubber player={player} />
      <select
        aria-label={t(['Speed', '速度'])}
        value={player.slowdown.value}
        onChange={({ currentTarget }) => {
          player.slowdown.value = Number(currentTarget.value)
        }}
      >
        {[60, 24, 12, 6, 1].map((slowdown) => (
          <option key={slowdown} value={slowdown}>
            1/{slowdown}
          </option>
        ))}
      </select>
      <button
        type="button"
        aria-keyshortcuts="l"
        aria-label={t(['Copy a link to this run', '复制本次运行的链接'])}
        onClick={() => player.copyLink()}
      >
        <Icon name="link" />
        <span class="w">{t(['Link', '链接'])}</span>
      </button>
      <button type="button" aria-label={t(['New run', '重新运行'])} onClick={() => player.newRun()}>
        <Icon name="again" />
        <span class="w">{t(['New run', '重新运行'])}</span>
      </button>
    </div>
  )
}

function Scrubber({ player }: PlayerProps): JSX.Element {
  const { world, atMs } = player.head.value
  return (
    <div class="scrubber">
      <b role="timer">{formatMs(atMs)}</b>
      <input
        type="range"
        aria-label={t(['Moment', '时刻'])}
        min="0"
        max={world.nowMs}
        value={Math.floor(atMs)}
        onInput={({ currentTarget }) => player.seek(currentTarget.valueAsNumber)}
      />
    </div>
  )
}
