/**
 * The code blocks of the documentation and the `@example` blocks of the public API.
 *
 * Every JavaScript and TypeScript block is compiled against the built package. A block that calls `node.stop(` or `crashAtEveryStep(` is a whole
 * program and also runs; a comment behind a `console.log(…)` must be a line of its output. An HTML comment on the lines
 * before a block changes that:
 *
 *     <!-- given: declare function ship(order: Order): Promise<void> -->   declarations that the block may use
 *     <!-- compile only -->                                                a program that does not end by itself
 *     <!-- tested by tests/docs/tutorial.live.test.ts -->                  that test runs it instead
 *
 * `HOLDFAST_PAGES=pattern` limits the tests to the pages and source files whose path matches.
 */
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'

export const root: string = dirname(dirname(dirname(fileURLToPath(import.meta.url))))

export interface Sample {
  /** `docs/guides/coordination/lock.md:18`. */
  readonly place: string
  readonly language: string
  readonly code: string
  /** Declarations for the compiler alone. */
  readonly given: string
  readonly isProgram: boolean
  readonly testedBy: string | undefined
}

const isChosen = (path: string): boolean => new RegExp(process.env.HOLDFAST_PAGES ?? '').test(path)
export const read = (path: string): string => readFileSync(join(root, path), 'utf8')

export function filesBelow(folder: string): string[] {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`
    if (!entry.isDirectory()) return [path]
    const isGenerated = /\/(node_modules|\.[^/]+)$|^docs\/reference\/api$/.test(path)
    return isGenerated ? [] : filesBelow(path)
  })
}

export function pages(): readonly string[] {
  const below = ['docs', 'src', 'examples', 'bench'].flatMap(filesBelow)
  const top = ['README.md', 'README.zh-CN.md', 'CHANGELOG.md', 'CONTRIBUTING.md']
  return [...top, ...below.filter((path) => path.endsWith('.md'))].filter(isChosen)
}

const lineAt = (text: string, index: number): number => text.slice(0, index).split('\n').length

export function samples(): readonly Sample[] {
  return pages().flatMap((page) => {
    const text = read(page)
    const blocks = text.matchAll(
      /((?:^<!--(?:(?!-->)[\s\S])*-->\n+)*)^```(\w*).*\n([\s\S]*?)^```$/gm,
    )
    return [...blocks].map(({ 1: notes, 2: language, 3: code, index }) => ({
      place: `${page}:${lineAt(text, index + notes.length) + 1}`,
      language,
      code,
      given: [...notes.matchAll(/<!-- given:([\s\S]*?)-->/g)].map(([, one]) => one).join('\n'),
      isProgram:
        /\bnode\.stop\(|await crashAtEveryStep\(/.test(code) && !notes.includes('compile only'),
      testedBy: /tested by (\S+)/.exec(notes)?.[1],
    }))
  })
}

/** They are TypeScript. They may leave out the imports of Holdfast's names, and use those of `surroundings.ts`. */
export function examples(): readonly Sample[] {
  const sources = filesBelow('src').filter(
    (path) => /(?<!\.test)\.ts$/.test(path) && isChosen(path),
  )
  return sources.flatMap((path) => {
    const text = read(path)
    return [...text.matchAll(/\* @example.*\n((?: *\*(?!\/| @[a-z]).*\n)+)/g)].map(
      ({ 1: lines, index }) => ({
        place: `${path}:${lineAt(text, index) + 1}`,
        language: 'ts',
        code: lines.replace(/^ *\* ?(```.*)?/gm, ''),
        given: '',
        isProgram: false,
        testedBy: undefined,
      }),
    )
  })
}

/** What the block says that it prints. */
export function shown({ code }: Sample): readonly string[] {
  return [...code.matchAll(/console\.log\(.*\),? \/\/ (.*)$/gm)].map(([, line = '']) => line)
}

/** Removes comments of one line, so that a translated page can be compared with its source. */
export function withoutComments(code: string): string {
  return code.replace(/^ *(\/\/ .*|\/\*\* .* \*\/)\n| +(\/\/|#) .*/gm, '')
}
