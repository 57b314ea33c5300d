# `make docs` builds the site. site_hooks.py takes the navigation from docs/README.md.
site_name: Treaty
docs_dir: ../../docs
exclude_docs: |
  CMakeLists.txt
  man/
strict: true
validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn
hooks: [site_hooks.py]
plugins: [search, offline]
theme:
  name: material
  font: false
  features: [content.code.copy, navigation.footer, search.highlight, toc.follow]
  palette:
    primary: black
extra:
  generator: false
  # Browsers start no web worker from file://, and the search needs one.
  polyfills: [assets/iframe-worker.js]
extra_css: [assets/manual.css]
markdown_extensions:
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: diagram
          format: !!python/name:pymdownx.superfences.fence_div_format
  - toc:
      permalink: true
      # The same anchors as on GitHub.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}
