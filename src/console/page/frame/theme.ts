/**
 * The theme follows the system's setting until the user toggles it.
 */
const root = document.documentElement

export function turnTheme(): void {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light'
  const next = (root.dataset.theme ?? system) === 'dark' ? 'light' : 'dark'
  root.dataset.theme = next
  sessionStorage.setItem('theme', next)
}

export function keepTheme(): void {
  const kept = sessionStorage.getItem('theme')
  if (kept !== null) root.dataset.theme = kept
}
