//! Pictures: the service of this node's gateway and functions, and the owner of its share of the sources.

use std::sync::Arc;

use anyhow::Context as _;
use async_trait::async_trait;
use onrush_assets::Assets;
use onrush_cache::Purges;
use onrush_egress::{HostConnector, Transport, public_tls};
use onrush_invoke::{Body, Invoke, InvokeError};
use onrush_pictures::{
    COMPONENT_NAME, FontFiles, FontLibrary, HostDependencies, PictureHost, PictureService, ResultStore,
    ServiceDependencies, SourceReader, TEXT_NAME, component_spec, text_spec, write_component,
};
use onrush_system::DiskReserve;
use onrush_types::{ArtifactRef, FunctionName, Label};
use onrush_worker::{BuiltInFunction, PictureComponent, Worker};

use crate::{components::load_source, context::NodeContext, data_paths::data_paths, node_base::NodeBase};

/// What the service and the host share.
pub(crate) struct PictureDependencies {
    fonts: Arc<FontLibrary>,
    reader: Arc<SourceReader>,
    purges: Arc<Purges>,
}

impl PictureDependencies {
    pub(crate) fn new(assets: &Arc<Assets>, purges: &Arc<Purges>) -> Self {
        let fonts = FontLibrary::new(Arc::new(StaticFonts(Arc::clone(assets))));
        Self { fonts, reader: SourceReader::new(), purges: Arc::clone(purges) }
    }

    /// Gives the worker the component. Calls that are not for pictures go to `next`.
    pub(crate) fn build_host(
        &self,
        base: &NodeBase,
        context: &NodeContext,
        worker: &Arc<Worker>,
        next: Arc<dyn Invoke>,
    ) -> anyhow::Result<Arc<PictureHost>> {
        let directory = data_paths(&base.dir).pictures;
        let reserve = DiskReserve { bytes: base.settings.tune.artifacts.reserve.0 };
        let store = ResultStore::new(directory.join("results"), reserve);
        self.purges.add_store(store.clone());
        let directory = parking_lot::Mutex::new(directory);
        let open = Arc::new(move || write_component(&directory.lock()));
        let drawing = BuiltInFunction { name: COMPONENT_NAME.parse()?, spec: component_spec };
        let text = BuiltInFunction { name: TEXT_NAME.parse()?, spec: text_spec };
        worker.use_picture_component(PictureComponent { drawing, text, open });

        let (counting, name) = (Arc::clone(worker), COMPONENT_NAME.parse::<Label>()?);
        let count_shed =
            move |namespace: &Label| counting.count_shed_call(&FunctionName::new(namespace.clone(), name.clone()));
        Ok(PictureHost::new(HostDependencies {
            count_shed: Box::new(count_shed),
            next,
            worker: worker.clone(),
            load: load_source(worker),
            node: context.name.as_str().into(),
            store,
            fonts: Arc::clone(&self.fonts),
            reader: Arc::clone(&self.reader),
            purges: Arc::clone(&self.purges),
        }))
    }

    /// Remote sources are limited to the addresses that functions may reach.
    pub(crate) fn build_service(
        self,
        base: &NodeBase,
        context: &NodeContext,
        router: Arc<dyn Invoke>,
    ) -> anyhow::Result<Arc<PictureService>> {
        let egress = &base.settings.tune.wasm.egress;
        let tls = public_tls(egress.authorities.as_deref()).map_err(anyhow::Error::msg);
        let transport = Transport::Restricted(HostConnector::new(egress.address_rules()));
        let http = transport.into_client(tls.context("[tune.wasm.egress] authorities")?);
        let Self { fonts, reader, purges } = self;
        Ok(PictureService::new(ServiceDependencies {
            router,
            http,
            fonts,
            reader,
            purges,
            catalog: context.catalog.clone(),
        }))
    }
}

struct StaticFonts(Arc<Assets>);

#[async_trait]
impl FontFiles for StaticFonts {
    async fn open(&self, archive: ArtifactRef, path: &str) -> Result<Option<Body>, InvokeError> {
        self.0.open_file(archive, path).await
    }
}
