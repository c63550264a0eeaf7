/**
 * Line icons of one stroke width. They are decorative, and always come with a label.
 */
import type { ComponentChildren, JSX } from 'preact'

const paths = {
  ok: 'M3.5 8.5l3 3 6-7',
  warn: 'M8 2.2l6.3 11H1.7zM8 6.5v3M8 11.4v.1',
  bad: 'M5.5 2h5L14 5.5v5L10.5 14h-5L2 10.5v-5zM6 6l4 4M10 6l-4 4',
  wait: 'M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M8 5v3.2l2 1.3',
  run: 'M5 3.5l7 4.5-7 4.5z',
  pause: 'M6 4v8M10 4v8',
  back: 'M6 4L2.5 7.5 6 11M3 7.5h6.5a3.5 3.5 0 0 1 0 6H8',
  lead: 'M4 14V2.5h8L10 5.5l2 3H4',
  overview: 'M1.5 8.5H5L7 3l3 10 1.8-4.5h2.7',
  services: 'M6 2h4v3.5H6zM2 10.5h4V14H2zM10 10.5h4V14h-4zM8 5.5V8M4 10.5V8h8v2.5',
  settings: 'M2 5h12M2 11h12M6 3v4M10.5 9v4',
  logs: 'M3.5 2h9v12h-9zM6 5.5h4M6 8h4M6 10.5h2',
  shards: 'M2.5 2.5h4v4h-4zM9.5 2.5h4v4h-4zM2.5 9.5h4v4h-4zM9.5 9.5h4v4h-4z',
  caches: 'M9 1.5L3.5 9h4L7 14.5 12.5 7h-4z',
  'read-models': 'M2 3h12v10H2zM2 6.5h12M6 6.5V13',
  compute: 'M12.5 5V3h-9L8 8l-4.5 5h9v-2',
  queues: 'M2 4h12M2 8h12M2 12h7',
  transactions: 'M3 5h10l-2.5-2.5M13 11H3l2.5 2.5',
  locks: 'M3.5 7h9v6.5h-9zM5.5 7V5a2.5 2.5 0 0 1 5 0v2',
  processes:
    'M5 5h6v6H5zM6.5 5V2.5M9.5 5V2.5M6.5 13.5V11M9.5 13.5V11M5 6.5H2.5M5 9.5H2.5M13.5 6.5H11M13.5 9.5H11',
  releases: 'M2 13.5h4v-4h4v-4h4v-3',
  traces: 'M2 4h8M5 8h9M8 12h4',
  jobs: 'M2 5h12v8.5H2zM5.5 5V2.5h5V5M2 9h12',
  workflows: 'M2 2.5h5v4H2zM9 9.5h5v4H9zM4.5 6.5v5H9',
  schedules: 'M2.5 3.5h11v10h-11zM2.5 6.5h11M5.5 2v3M10.5 2v3',
  workers: 'M2.5 2.5h11v4.5h-11zM2.5 9h11v4.5h-11zM5 4.7v.1M5 11.2v.1',
  webhooks: 'M14 2L2 7l4.5 2.5L9 14zM14 2L6.5 9.5',
  branches: 'M4 2v12M4 10c5 0 8-1 8-6M10 6l2-2 2 2',
  'half-messages': 'M2 3.5h12v9H2zM2 3.5l6 5 6-5',
  outboxes: 'M2 9.5v4h12v-4M8 10.5v-8M5 5.5l3-3 3 3',
  routes: 'M2 8h4l3-4h5M6 8l3 4h5M12 2l2 2-2 2M12 10l2 2-2 2',
  rules: 'M2.5 12.5a6 6 0 1 1 11 0zM8 10l2.5-3.5',
  actions: 'M2 4l1.2 1.2L5.5 3M2 11l1.2 1.2L5.5 10M8 4.5h6M8 11.5h6',
  copy: 'M5.5 5.5h8v8h-8zM10.5 5.5v-3h-8v8h3',
  stop: 'M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M4 4l8 8',
  find: 'M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9M10.5 10.5l3 3',
  theme: 'M8 2a6 6 0 1 0 6 6 4.5 4.5 0 0 1-6-6',
  cut: 'M6 11.5a2 2 0 1 0 0 .1M6 4.5a2 2 0 1 0 0 .1M6 6l8 6M6 10l8-6',
  link: 'M6.5 9.5l3-3M7 5l1.5-1.5a2.8 2.8 0 0 1 4 4L11 9M9 11l-1.5 1.5a2.8 2.8 0 0 1-4-4L5 7',
  next: 'M4 3.5l6 4.5-6 4.5zM12.5 3.5v9',
  previous: 'M12 3.5L6 8l6 4.5zM3.5 3.5v9',
  again: 'M13 8a5 5 0 1 1-1.5-3.6M12 1.8v3h-3',
  send: 'M8 13.5v-11M4 6.5l4-4 4 4',
  dot: 'M8 5.5a2.5 2.5 0 1 0 .1 0',
} as const

export type IconName = keyof typeof paths

export function Icon({ name }: { readonly name: IconName }): JSX.Element {
  return (
    <svg class="i" viewBox="0 0 16 16" aria-hidden="true">
      <path d={paths[name]} />
    </svg>
  )
}

export type Tone = 'warn' | 'bad' | 'acc' | ''

/** Shows a state as an icon and a word, so that it does not depend on colour. */
export function State(props: {
  readonly icon: IconName
  readonly tone?: Tone
  readonly children: ComponentChildren
}): JSX.Element {
  return (
    <span class={`st ${props.tone ?? ''}`}>
      <Icon name={props.icon} />
      {props.children}
    </span>
  )
}
