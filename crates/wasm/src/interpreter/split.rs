//! Separates an interpreter's code from its memory.
//!
//! Its main module becomes one that imports its memory. In its component, that module becomes an import, and a module
//! with only a memory and its data is put in front of everything else.

use std::convert::Infallible;

use wasm_encoder::{
    Component, ComponentImportSection, ComponentSectionId, ComponentTypeRef, ConstExpr, CoreTypeSection, DataSection,
    EntityType, ExportKind, ExportSection, ImportSection, InstanceSection, MemorySection, MemoryType, Module,
    ModuleArg, ModuleSection, ModuleType, RawSection,
    reencode::{Error, Reencode, ReencodeComponent, RoundtripReencoder, component_utils},
};
use wasmparser::{CustomSectionReader, Data, DataKind, ExternalKind, Instance, Operator, Parser, Payload, TypeRef};
use wasmtime::{bail, error::Context as _};

use super::snapshot::MemoryImage;

/// The name under which a function's component imports the interpreter's code.
pub(super) const CODE_IMPORT: &str = "onrush-interpreter";

/// The two parts of the name under which the code imports its memory.
pub(super) const MEMORY_INSTANCE: &str = "snapshot";
pub(super) const MEMORY_EXPORT: &str = "memory";

pub(super) struct SplitInterpreter {
    /// The memory of a new instance.
    pub(super) image: MemoryImage,
    /// The sections of a function's component after its memory's sections.
    sections: Vec<u8>,
}

impl SplitInterpreter {
    /// Also returns the core module with the code.
    pub(super) fn new(component: &[u8]) -> wasmtime::Result<(Self, Vec<u8>)> {
        let main_module = Parser::new(0).parse_all(component).find_map(|payload| match payload {
            Ok(Payload::ModuleSection { unchecked_range, .. }) => component.get(unchecked_range),
            _ => None,
        });
        let main = MainModule::parse(main_module.context("no core module")?)?;

        let mut rewritten = Component::new();
        let mut rewriter = ComponentRewriter { code_type: Some(main.code_type) };
        rewriter.parse_component(&mut rewritten, Parser::new(0), component)?;
        let sections = rewritten.finish().split_off(Component::HEADER.len());
        Ok((Self { image: main.image, sections }, main.code.finish()))
    }

    /// A component that starts with this memory.
    pub(super) fn component_with(&self, image: &MemoryImage) -> Vec<u8> {
        let address = ConstExpr::i32_const(i32::try_from(image.start).unwrap_or(i32::MAX));
        let mut module = Module::new();
        module.section(MemorySection::new().memory(memory_type(image.pages)));
        module.section(ExportSection::new().export(MEMORY_EXPORT, ExportKind::Memory, 0));
        module.section(DataSection::new().active(0, &address, image.bytes.iter().copied()));

        let mut component = Component::new();
        component.section(&ModuleSection(&module));
        component.section(InstanceSection::new().instantiate(0, Vec::<(&str, ModuleArg)>::new()));
        [component.as_slice(), &self.sections].concat()
    }
}

const fn memory_type(pages: u64) -> MemoryType {
    MemoryType { minimum: pages, maximum: None, memory64: false, shared: false, page_size_log2: None }
}

/// The parts of an interpreter's main module.
struct MainModule {
    /// The module without memory and data.
    code: Module,
    /// Its imports and exports.
    code_type: ModuleType,
    /// The type of each function, imports first.
    function_types: Vec<u32>,
    image: MemoryImage,
}

impl MainModule {
    fn parse(module: &[u8]) -> wasmtime::Result<Self> {
        let image = MemoryImage { pages: 0, start: 0, bytes: Vec::new() };
        let mut main = Self { code: Module::new(), code_type: ModuleType::new(), function_types: Vec::new(), image };
        for payload in Parser::new(0).parse_all(module) {
            let payload = payload?;
            let section = payload.as_section();
            if let (true, Some((id, range))) = (main.read_section(payload)?, section) {
                main.code.section(&RawSection { id, data: &module[range] });
            }
        }
        Ok(main)
    }

    /// Returns whether the section belongs to the code as it is.
    fn read_section(&mut self, payload: Payload<'_>) -> wasmtime::Result<bool> {
        match payload {
            Payload::TypeSection(types) => {
                for function in types.into_iter_err_on_gc_types() {
                    self.code_type.ty().func_type(&RoundtripReencoder.func_type(function?)?);
                }
            }
            Payload::ImportSection(imports) => return self.add_imports(imports).map(|()| false),
            Payload::FunctionSection(types) => {
                self.function_types.extend(types.into_iter().collect::<Result<Vec<_>, _>>()?);
            }
            Payload::MemorySection(memories) => {
                self.image.pages = memories.into_iter().next().context("no memory")??.initial;
                return Ok(false);
            }
            Payload::ExportSection(exports) => exports.into_iter().try_for_each(|export| self.add_export(export?))?,
            Payload::DataSection(segments) => {
                return segments.into_iter().try_for_each(|segment| self.add_data(&segment?)).map(|()| false);
            }
            Payload::DataCountSection { .. } | Payload::CustomSection(_) => return Ok(false),
            _ => {}
        }
        Ok(true)
    }

    fn add_imports(&mut self, imports: wasmparser::ImportSectionReader<'_>) -> wasmtime::Result<()> {
        let mut section = ImportSection::new();
        for import in imports.into_imports() {
            let import = import?;
            let TypeRef::Func(index) = import.ty else { bail!("the import {} is not a function", import.name) };
            self.function_types.push(index);
            self.code_type.import(import.module, import.name, EntityType::Function(index));
            section.import(import.module, import.name, EntityType::Function(index));
        }

        self.code_type.import(MEMORY_INSTANCE, MEMORY_EXPORT, memory_type(1).into());
        self.code.section(section.import(MEMORY_INSTANCE, MEMORY_EXPORT, memory_type(1)));
        Ok(())
    }

    fn add_export(&mut self, export: wasmparser::Export<'_>) -> wasmtime::Result<()> {
        let entity = match export.kind {
            ExternalKind::Func => {
                EntityType::Function(*self.function_types.get(export.index as usize).context("no such function")?)
            }
            ExternalKind::Memory => memory_type(1).into(),
            // The component uses no others.
            _ => return Ok(()),
        };
        self.code_type.export(export.name, entity);
        Ok(())
    }

    /// Linkers write the segments in ascending order.
    fn add_data(&mut self, segment: &Data<'_>) -> wasmtime::Result<()> {
        let DataKind::Active { offset_expr, .. } = &segment.kind else { bail!("a passive data segment") };
        let Operator::I32Const { value } = offset_expr.get_operators_reader().read()? else {
            bail!("a data segment without a constant address")
        };
        let address = usize::try_from(value)?;
        if self.image.bytes.is_empty() {
            self.image.start = address;
        }

        let offset = address.checked_sub(self.image.start).filter(|offset| *offset >= self.image.bytes.len());
        self.image.bytes.resize(offset.context("data segments are out of order")?, 0);
        self.image.bytes.extend_from_slice(segment.data);
        Ok(())
    }
}

/// Replaces the first core module by an import, and leaves index 0 of core modules and instances to the memory.
struct ComponentRewriter {
    /// `None` once the module is replaced.
    code_type: Option<ModuleType>,
}

impl Reencode for ComponentRewriter {
    type Error = Infallible;
}

impl ReencodeComponent for ComponentRewriter {
    fn module_index(&mut self, index: u32) -> u32 {
        index + 1
    }

    fn instance_index(&mut self, index: u32) -> u32 {
        index + 1
    }

    fn parse_component_submodule(&mut self, component: &mut Component, _: Parser, module: &[u8]) -> Result<(), Error> {
        let Some(code_type) = self.code_type.take() else {
            component.section(&RawSection { id: ComponentSectionId::CoreModule.into(), data: module });
            return Ok(());
        };
        let mut types = CoreTypeSection::new();
        types.ty().module(&code_type);
        component.section(&types);
        component.section(ComponentImportSection::new().import(CODE_IMPORT, ComponentTypeRef::Module(0)));
        Ok(())
    }

    /// A nested component has its own indices.
    fn parse_component_subcomponent(
        &mut self,
        component: &mut Component,
        _: Parser,
        nested: &[u8],
        _: &[u8],
    ) -> Result<(), Error> {
        component.section(&RawSection { id: ComponentSectionId::Component.into(), data: nested });
        Ok(())
    }

    fn parse_component_custom_section(&mut self, _: &mut Component, _: CustomSectionReader<'_>) -> Result<(), Error> {
        Ok(())
    }

    fn parse_instance(&mut self, instances: &mut InstanceSection, instance: Instance<'_>) -> Result<(), Error> {
        let Instance::Instantiate { module_index: 0, args } = instance else {
            return component_utils::parse_instance(self, instances, instance);
        };
        let arguments = args.iter().map(|argument| (argument.name, ModuleArg::Instance(argument.index + 1)));
        let arguments: Vec<_> = arguments.chain([(MEMORY_INSTANCE, ModuleArg::Instance(0))]).collect();
        instances.instantiate(1, arguments);
        Ok(())
    }
}
