/**
 * The user's language, theme and shortcut settings. They are kept in the URL's query string, so the page stores nothing.
 */
import { effect, type Signal, signal } from '@preact/signals'
import type { Text } from '../world/appearance.ts'

function setting(name: string, fallback: string): Signal<string> {
  const chosen = signal(new URLSearchParams(location.search).get(name) ?? fallback)
  effect(() => {
    const url = new URL(location.href)
    if (chosen.value === (url.searchParams.get(name) ?? fallback)) return
    url.searchParams.set(name, chosen.value)
    history.replaceState(null, '', url)
  })
  return chosen
}

export const language = setting('lang', navigator.language.startsWith('zh') ? 'zh' : 'en')
export const theme = setting(
  'theme',
  matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light',
)
export const letterKeys = setting('keys', 'on')
export const reducesMotion = matchMedia('(prefers-reduced-motion: reduce)').matches

/** The text in the reader's language. */
export function t(text: Text | string): string {
  return typeof text === 'string' ? text : text[language.value === 'zh' ? 1 : 0]
}

export const formatMs = (atMs: number): string => `${Math.floor(atMs)} ms`
