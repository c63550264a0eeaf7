/**
 * Keyboard shortcuts, and their list. A key presses the button that names it in `aria-keyshortcuts`.
 */
import type { JSX } from 'preact'
import type { Text } from '../world/appearance.ts'
import { letterKeys, t } from './settings.ts'

const shortcuts: readonly (readonly [string, Text])[] = [
  ['1…9', ['choose a member', '选择成员']],
  ['w r', ['its first and its second request', '它的第一个和第二个请求']],
  [
    'k p x s',
    [
      'kill, pause, cut off, slow its clock; the same key undoes it',
      '终止、暂停、隔离、放慢时钟；再按一次即可恢复',
    ],
  ],
  ['h', ['join all links', '恢复所有连接']],
  ['← → Space', ['step back, step on, play or stop', '后退一步、前进一步、播放或停止']],
  ['l', ['copy the link', '复制链接']],
]

export function onKeyDown(event: KeyboardEvent): void {
  const key = event.key === ' ' ? 'Space' : event.key
  const owners = key === 'Space' ? 'input, select, button, summary' : 'input, select'
  if (event.ctrlKey || event.metaKey || event.altKey || (event.target as Element).closest(owners))
    return
  if (key.length === 1 && letterKeys.value === 'off') return
  const button =
    document.querySelectorAll<HTMLElement>('.choice')[Number(key) - 1] ??
    document.querySelector<HTMLElement>(`[aria-keyshortcuts="${CSS.escape(key)}"]`)
  if (button === null) return
  event.preventDefault()
  button.click()
}

export function KeyList(): JSX.Element {
  return (
    <details class="shortcuts w">
      <summary>{t(['Keys', '快捷键'])}</summary>
      <dl>
        {shortcuts.map(([keys, description]) => [
          <dt key="keys">
            <kbd>{keys}</kbd>
          </dt>,
          <dd key="meaning">{t(description)}</dd>,
        ])}
      </dl>
      <label class="row">
        <input
          type="checkbox"
          checked={letterKeys.value !== 'off'}
          onChange={({ currentTarget }) => {
            letterKeys.value = currentTarget.checked ? 'on' : 'off'
          }}
        />
        {t(['Single letters work as keys', '启用单字母快捷键'])}
      </label>
    </details>
  )
}
