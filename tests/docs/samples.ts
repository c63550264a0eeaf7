/**
 * The code blocks of the documentation, with their page and line.
 *
 * A block that stops its node is a whole program: it runs, and what it shows behind a `console.log(…)` as a comment must
 * be a line of its output. The others are parts of programs: their types are checked, with `surroundings.ts` around them.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'

export const root: string = dirname(dirname(dirname(fileURLToPath(import.meta.url))))

export interface Sample {
  /** `docs/guides/lock.md:18`. */
  readonly place: string
  readonly language: 'js' | 'ts'
  readonly code: string
  readonly isProgram: boolean
}

/** README.md, the guides, and the READMEs below `src`. */
export function pages(): readonly string[] {
  const below = readdirSync(join(root, 'src'), { recursive: true, withFileTypes: true })
    .filter(({ name }) => name === 'README.md')
    .map(({ parentPath, name }) => relative(root, join(parentPath, name)))
  const anomalies = readdirSync(join(root, 'docs/saga-anomalies')).map(
    (name) => `docs/saga-anomalies/${name}`,
  )
  return ['README.md', ...guides(), ...anomalies, ...below.sort()]
}

export function guides(): readonly string[] {
  return readdirSync(join(root, 'docs/guides')).map((name) => `docs/guides/${name}`)
}

export function samples(): readonly Sample[] {
  return pages().flatMap((page) => {
    const text = readFileSync(join(root, page), 'utf8')
    return [...text.matchAll(/^```(js|ts)\n([\s\S]*?)^```$/gm)].map(
      ({ 1: language, 2: code = '', index }) => ({
        place: `${page}:${text.slice(0, index).split('\n').length + 1}`,
        language: language === 'ts' ? 'ts' : 'js',
        code,
        isProgram: /\bnode\.stop\(/.test(code),
      }),
    )
  })
}

/** What the block says that it prints. */
export function shown({ code }: Sample): readonly string[] {
  return [...code.matchAll(/console\.log\(.*\),? \/\/ (.*)$/gm)].map(([, line = '']) => line)
}
