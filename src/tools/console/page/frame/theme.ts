/**
 * The theme follows the system's setting until the user toggles it.
 */
const root = document.documentElement

export function toggleTheme(): void {
  const system = matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light'
  const next = (root.dataset.theme ?? system) === 'dark' ? 'light' : 'dark'
  root.dataset.theme = next
  sessionStorage.setItem('theme', next)
}

export function restoreTheme(): void {
  const saved = sessionStorage.getItem('theme')
  if (saved !== null) root.dataset.theme = saved
}
