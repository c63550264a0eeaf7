/**
 * Compares the public API of the build with that of the last release. Each line of `tests/api/names.txt` has a label:
 *
 *   released     The last release has it. It may vanish only as a deliberate break.
 *   deprecated   The last release has it with `@deprecated`. It may vanish.
 *   next         It is not released yet.
 */

/** @returns the entries of `tests/api/breaks.txt`, such as `holdfast/jobs JobOptions.delay` or `event jobStalled`. */
export function deliberateBreaks(text) {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => line !== '' && !line.startsWith('#'))
}

/** The section "Unreleased", or that of the release whose API is being frozen. */
export const newestSection = (changelog) => changelog.split(/^## /m)[1] ?? ''

/** The break of an import path, a type or a command includes everything in it. */
const covers = (entry, line) =>
  line === entry || line.startsWith(`${entry} `) || line.startsWith(`${entry}.`)

/** Looks for the entry's last name, as a whole word in a code span. */
function isNamedIn(changelog, entry) {
  const name = entry
    .replace(/ is (optional|a type|a value)$/, '')
    .match(/[\w/$-]+/g)
    .at(-1)
  const spans = changelog.match(/`[^`\n]+`/g) ?? []
  return spans.some((span) => span.match(/[\w/$-]+/g)?.includes(name))
}

/**
 * @param stored the text of `tests/api/names.txt`.
 * @param present `{ line, isDeprecated }` for each line of the build.
 * @param isRelease whether the build becomes the last release.
 * @returns the new text as `report`, and `problems`.
 */
export function compareApi({ stored, present, breaks, changelog, isRelease }) {
  const rows = [...stored.matchAll(/^(\S+) (.+)$/gm)]
  const labels = new Map(rows.map(([, label, line]) => [line, label]))
  const built = new Set(present.map(({ line }) => line))
  const missing = [...labels.keys()].filter(
    (line) => labels.get(line) === 'released' && !built.has(line),
  )

  const problems = missing
    .filter((line) => !breaks.some((entry) => covers(entry, line)))
    .map(
      (line) =>
        `the last release has this; restore it, or list it in tests/api/breaks.txt: ${line}`,
    )
  for (const entry of breaks) {
    if (!missing.some((line) => covers(entry, line))) {
      problems.push(
        `tests/api/breaks.txt lists what has not vanished from the last release: ${entry}`,
      )
    } else if (!isNamedIn(changelog, entry)) {
      problems.push(`the newest section of CHANGELOG.md must name this break: ${entry}`)
    }
  }

  // A member of a union appears once for each part, and is deprecated only if all of them are.
  const current = new Set(present.filter((one) => !one.isDeprecated).map(({ line }) => line))
  function labelOf(line) {
    if (!isRelease) return labels.get(line) ?? 'next'
    return current.has(line) ? 'released' : 'deprecated'
  }
  const lines = isRelease ? [...built] : [...built, ...missing]
  const report = lines
    .sort()
    .map((line) => `${labelOf(line)} ${line}\n`)
    .join('')
  return { report, problems }
}
