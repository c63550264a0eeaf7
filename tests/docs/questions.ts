/**
 * The page of classic questions, as its tests read it.
 */
import { read } from './samples.ts'

export interface Question {
  readonly title: string
  readonly links: readonly string[]
  /** The lines of its shell block, without their comments. */
  readonly commands: readonly string[]
}

export function questionsOf(page: string): readonly Question[] {
  const sections = read(page).split(/^## /m).slice(1)
  return sections.map((section) => {
    const block = /^```sh\n([\s\S]*?)\n```$/m.exec(section)?.[1]
    return {
      title: section.slice(0, section.indexOf('\n')),
      links: [...section.matchAll(/\]\(([^)]+)\)/g)].map(([, link]) => link),
      commands: block?.split('\n').map((line) => line.replace(/ +#.*/, '')) ?? [],
    }
  })
}
