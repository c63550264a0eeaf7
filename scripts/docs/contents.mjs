/**
 * The table of contents, read from `docs/README.md`. The site's sidebar and `llms.txt` follow it.
 */
import { readFileSync } from 'node:fs'

/** @returns `summary`, and `sections` of `{ title, pages }`, where a page is `{ title, path, covers }`. */
export function contents(indexPath) {
  const [head, ...sections] = readFileSync(indexPath, 'utf8').split(/^## /m)
  return {
    summary: head.split('\n\n')[1],
    sections: sections.map((section) => ({
      title: section.split('\n')[0],
      pages: [...section.matchAll(/^\| \[(.+?)\]\((.+?)\) \| (.+) \|$/gm)].map(
        ([, title, path, covers]) => ({ title, path, covers }),
      ),
    })),
  }
}

/** In the form of https://llmstxt.org. @param base is put before each path. */
export function llmsText({ summary, sections }, base) {
  const lists = sections.map(({ title, pages }) => {
    const lines = pages.map((page) => `- [${page.title}](${base}${page.path}): ${page.covers}`)
    return `## ${title}\n\n${lines.join('\n')}`
  })
  return `# Holdfast\n\n> ${summary}\n\n${lists.join('\n\n')}\n`
}
