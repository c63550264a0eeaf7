/**
 * The table of contents, read from `docs/README.md`. The site's sidebar and `llms.txt` follow it.
 */
import { readFileSync } from 'node:fs'

const titleOf = (text) => text.split('\n')[0]

function parseSection(text) {
  const items = [...text.matchAll(/^(?:-|\d+\.) \[(.+?)\]\((.+?)\): (.+)$/gm)]
  return {
    title: titleOf(text),
    pages: items.map(([, title, path, covers]) => ({ title, path, covers })),
  }
}

/**
 * @returns `summary`, and `parts` of `{ title, sections }`. A section is `{ title, pages }`, and a page is `{ title, path, covers }`.
 */
export function contents(indexPath) {
  const [head, ...parts] = readFileSync(indexPath, 'utf8').split(/^## /m)
  return {
    summary: head.split('\n\n')[1],
    parts: parts.map((part) => ({
      title: titleOf(part),
      sections: part.split(/^### /m).slice(1).map(parseSection),
    })),
  }
}

/** In the form of https://llmstxt.org. @param base is put before each path. */
export function llmsText({ summary, parts }, base) {
  const lists = parts.flatMap((part) =>
    part.sections.map(({ title, pages }) => {
      const lines = pages.map((page) => `- [${page.title}](${base}${page.path}): ${page.covers}`)
      return `## ${part.title}: ${title}\n\n${lines.join('\n')}`
    }),
  )
  return `# Holdfast\n\n> ${summary}\n\n${lists.join('\n\n')}\n`
}
