/**
 * The layout components of every page: the heading, panels and empty states.
 */
import type { ComponentChildren, JSX } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { hrefOf, navigations } from '../frame/route.ts'

/** The title is the finding, if there is one; else the name of the page. */
export function Head(props: {
  readonly title: string
  readonly say?: ComponentChildren
  /** The list that the object belongs to. */
  readonly up?: readonly [page: string, name: string]
  /** A list between `up` and the object. */
  readonly within?: readonly [href: string, name: string]
  readonly children?: ComponentChildren
}): JSX.Element {
  const { title, say, up, within, children } = props
  const heading = useRef<HTMLHeadingElement>(null)
  useLayoutEffect(() => {
    // Focusing the heading makes screen readers announce the new page.
    if (navigations.count > 0) heading.current?.focus({ preventScroll: true })
  }, [])
  return (
    <div class="head">
      <div>
        {up && (
          <a class="crumb" href={hrefOf(up[0])}>
            {up[1]}
          </a>
        )}
        {within && (
          <span class="crumb">
            {' / '}
            <a href={within[0]}>{within[1]}</a>
          </span>
        )}
        <h1 class={title.length > 70 ? 'long' : undefined} ref={heading} tabIndex={-1}>
          {title}
        </h1>
        {say !== undefined && <p>{say}</p>}
      </div>
      {children}
    </div>
  )
}

export function Panel(props: {
  readonly id: string
  readonly title: string
  readonly aside?: ComponentChildren
  /** How many of 12 columns it takes: `c4` to `c8`. Without, all. */
  readonly size?: string
  readonly children: ComponentChildren
}): JSX.Element {
  const { id, title, aside, size = '', children } = props
  return (
    <section class={`panel ${size}`} aria-labelledby={id}>
      <div class="head">
        <h2 id={id}>{title}</h2>
        {aside !== undefined && <span class="aside">{aside}</span>}
      </div>
      {children}
    </section>
  )
}

export function EmptyState(props: {
  readonly title: string
  readonly children: ComponentChildren
}): JSX.Element {
  return (
    <div class="none">
      <h3>{props.title}</h3>
      <p>{props.children}</p>
    </div>
  )
}
