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
hooks: [site_hooks.py, api_hooks.py]
plugins:
  - search
  - offline
  - mkdocstrings:
      enable_inventory: false
      handlers:
        python:
          paths: [../../clients/python/src]
          options:
            extensions: [python_api.py]
            allow_inspection: false
            filters: public
            inherited_members: true
            merge_init_into_class: true
            separate_signature: true
            show_if_no_docstring: true # the members of a TypedDict or a dataclass
            show_attribute_values: false
            show_root_heading: true
            show_signature_annotations: true
            show_source: false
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
